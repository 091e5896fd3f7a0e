package authnconfig

import (
	"errors"
	"fmt"
)

// checkFields rejects the fields that would have no effect.
func (j *JWT) checkFields() error {
	if j.Issuer.EgressSelectorType != "" {
		return errors.New("issuer.egressSelectorType is not supported: remove it to connect to the issuer directly")
	}
	to := j.ClaimMappings
	err := errors.Join(
		to.Username.check("claimMappings.username"),
		to.Groups.check("claimMappings.groups"),
		to.UID.check("claimMappings.uid"),
		checkRules("claimValidationRules", j.ClaimValidationRules),
		checkRules("userValidationRules", j.UserValidationRules),
	)
	if err != nil {
		return err
	}
	keys := map[string]bool{}
	for i, extra := range to.Extra {
		switch {
		case extra.Key == "" || extra.ValueExpression == "":
			return fmt.Errorf("claimMappings.extra[%d]: want a key and a valueExpression", i)
		case keys[extra.Key]:
			return fmt.Errorf("claimMappings.extra[%d].key: %q is given twice: want one expression that returns a list", i, extra.Key)
		}
		keys[extra.Key] = true
	}
	return nil
}

func (m Mapping) check(path string) error {
	switch {
	case m.Expression != "" && m.Claim != "":
		return fmt.Errorf("%s: want a claim or an expression, not both", path)
	case m.Expression != "" && m.Prefix != nil && *m.Prefix != "":
		return fmt.Errorf("%s.prefix applies only to a claim: add the prefix in the expression", path)
	}
	return nil
}

func checkRules(path string, rules []Rule) error {
	for i, rule := range rules {
		switch {
		case (rule.Claim == "") == (rule.Expression == ""):
			return fmt.Errorf("%s[%d]: want either a claim or an expression", path, i)
		case rule.Claim != "" && rule.Message != "":
			return fmt.Errorf("%s[%d].message applies only to an expression: remove it", path, i)
		case rule.Expression != "" && rule.RequiredValue != "":
			return fmt.Errorf("%s[%d].requiredValue applies only to a claim: compare the value in the expression", path, i)
		}
	}
	return nil
}
