package crd

import (
	"sync"

	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/expr"
	"github.com/keelson-dev/keelson/internal/collection/memo"
)

// The servers of a process share these results, each of which depends on nothing but a schema. Tests start a server for each case.
var (
	// validSchemas has the schemas in which validateSchema has found nothing wrong, and whether that was with a status subresource.
	validSchemas = memo.Table[bool]{Limit: 4096}

	// compiledSchemas outlives the CRDs, so only the servers of tests use it. Its limit is in bytes of JSON.
	compiledSchemas = memo.Table[*compiledSchema]{Limit: 32 << 20}
)

// validateSchemaOnce is validateSchema without the work for a schema that has passed before.
func validateSchemaOnce(env func() (*expr.Env, error), p *JSONSchemaProps, status bool, at *field.Path) field.ErrorList {
	key, _ := digest(p)
	if withStatus, valid := validSchemas.Get(key); valid && (withStatus || !status) { // a status subresource only adds rules
		return nil
	}

	errs := validateSchema(env, p, status, at)
	if len(errs) == 0 {
		validSchemas.Put(key, status, 1)
	}
	return errs
}

// compiledSchema holds the forms of a schema that are applied to objects. Each is built when it is first needed, and is then immutable.
// None refers to a CRD or to a server.
type compiledSchema struct {
	root     func() (*node, error)
	rules    func() (*ruleTree, error) // nil if there are none
	patterns func() *patternTree
}

// newCompiledSchema accepts nil, which allows any object.
func newCompiledSchema(env func() (*expr.Env, error), p *JSONSchemaProps) *compiledSchema {
	c := &compiledSchema{patterns: sync.OnceValue(func() *patternTree { return patternsOf(p) })}
	c.root = sync.OnceValues(func() (*node, error) {
		root, err := compile(p)
		pruneDefaults(root, true, false)
		return root, err
	})
	c.rules = sync.OnceValues(func() (*ruleTree, error) {
		root, err := c.root()
		if err != nil || !root.hasRules() {
			return nil, err
		}
		e, err := env()
		if err != nil {
			return nil, err
		}
		return compileRules(e, root, true), nil
	})
	return c
}

// sharedSchema is like newCompiledSchema, but uses what another server has built from an identical schema.
func sharedSchema(env func() (*expr.Env, error), p *JSONSchemaProps) *compiledSchema {
	shared := sync.OnceValue(func() *compiledSchema { // most kinds of a test get no objects, and need no digest either
		key, size := digest(p)
		c, found := compiledSchemas.Get(key)
		if !found {
			c = newCompiledSchema(env, p)
			compiledSchemas.Put(key, c, size)
		}
		return c
	})
	return &compiledSchema{
		root:     func() (*node, error) { return shared().root() },
		rules:    func() (*ruleTree, error) { return shared().rules() },
		patterns: func() *patternTree { return shared().patterns() },
	}
}
