package expr

import (
	"cmp"
	"math"
	"net/netip"
	"strings"

	"github.com/google/cel-go/checker"
	"github.com/google/cel-go/common"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/common/types/traits"
)

// estimator knows how large values can be, and what functions cost: what a definition's rules are refused for has to be what kube-apiserver
// refuses, so the figures are its own. Source: k8s.io/apiserver, pkg/cel/library, cost.go, and cel-go's package checker for the functions that are not named
// here.
type estimator struct {
	variables map[string]*Type
	rest      *Type // how large upstream takes what comes from no variable to be: as large as the variable
}

func newEstimator(variables map[string]*Type) estimator {
	e := estimator{variables: variables}
	for _, t := range variables {
		if e.rest != nil && e.rest != t {
			e.rest = nil
			break
		}
		e.rest = t
	}
	return e
}

// EstimateSize answers the bound that the schema gives.
func (e estimator) EstimateSize(n checker.AstNode) *checker.SizeEstimate {
	path := n.Path()
	if len(path) == 0 {
		return nil
	}
	t, ok := e.variables[path[0]]
	if !ok {
		t = e.rest
	}
	for _, name := range path[1:] {
		if t == nil {
			return nil
		}
		switch name {
		case "@items", "@values":
			t = t.elem
		case "@keys":
			if t.cel.Kind() != types.MapKind {
				return nil
			}
			t = cmp.Or(t.key, &Type{}) // upstream gives the keys in a CRD no length
		default:
			if t.key != nil && (t.elem.cel.Kind() == types.DynKind || t.elem.cel.Kind() == types.AnyKind) {
				t = t.elem
			} else {
				t = t.fields[name]
			}
		}
	}
	if t == nil {
		return nil
	}
	return &checker.SizeEstimate{Max: uint64(t.max)}
}

// size is how large a value can be; without a bound it is the largest number.
func (e estimator) size(n checker.AstNode) checker.SizeEstimate {
	if s := n.ComputedSize(); s != nil {
		return *s
	}
	if s := e.EstimateSize(n); s != nil {
		return *s
	}
	return checker.UnknownSizeEstimate()
}

// reading is the cost of going over a text some times.
func reading(text checker.SizeEstimate, times float64) checker.CostEstimate {
	return text.MultiplyByCostFactor(times * common.StringTraversalCostFactor)
}

// searching is the cost of a regular expression on a text.
func searching(text, pattern checker.SizeEstimate) checker.CostEstimate {
	return reading(text.Add(checker.FixedSizeEstimate(1)), 1).Multiply(pattern.MultiplyByCostFactor(common.RegexStringLengthCostFactor))
}

// parsing is the cost of turning a label or field selector into a list of requirements.
func parsing(text checker.SizeEstimate) checker.CostEstimate {
	requirements := text.MultiplyByCostFactor(0.5).MultiplyByCostFactor(common.ListCreateBaseCost + common.StructCreateBaseCost)
	return checker.FixedCostEstimate(common.ListCreateBaseCost).Add(reading(text, 1)).Add(requirements)
}

// within is the cost of comparing an address or a range with a range: both have 4 to 16 bytes, gone over some times.
func within(times uint64) checker.CostEstimate {
	return reading(checker.SizeEstimate{Min: 4 * times, Max: 16 * times}, 1)
}

// EstimateCallCost answers what a call of a function costs; nil leaves it to the language.
func (e estimator) EstimateCallCost(function, overload string, target *checker.AstNode, args []checker.AstNode) *checker.CallEstimate {
	if target != nil {
		args = append([]checker.AstNode{*target}, args...)
	}
	if len(args) == 0 {
		return nil
	}
	cost := func(c checker.CostEstimate) *checker.CallEstimate { return &checker.CallEstimate{CostEstimate: c} }
	first := e.size(args[0])
	if simple(function, overload) {
		return cost(checker.FixedCostEstimate(1))
	}
	switch function {
	case "_==_":
		return equality(args)
	case "check":
		return cost(checker.FixedCostEstimate(checkCost))
	case "fieldSelector", "labelSelector":
		return cost(parsing(e.size(args[1])))
	case "isSorted", "sum", "max", "min", "indexOf", "lastIndexOf":
		each := checker.FixedCostEstimate(1)
		of := e.elements(args[0])
		switch {
		case of == nil: // a text
			return cost(reading(first, 1))
		case of.t.Kind() == types.StringKind || of.t.Kind() == types.BytesKind:
			each = each.Add(reading(e.size(of), 1))
		}
		return cost(first.MultiplyByCost(each))
	case "url", "lowerAscii", "upperAscii", "substring", "trim":
		return &checker.CallEstimate{CostEstimate: reading(first, 1), ResultSize: &first}
	case "replace":
		if len(args) > 2 {
			size := replaced(first, e.size(args[1]), e.size(args[2]))
			return &checker.CallEstimate{CostEstimate: reading(first, 2), ResultSize: &size}
		}
	case "split":
		size := checker.SizeEstimate{Max: first.Max}
		if len(args) > 2 {
			if n, ok := args[2].Expr().AsLiteral().(types.Int); ok {
				size.Max = uint64(n)
			}
		}
		return &checker.CallEstimate{CostEstimate: reading(first, 2), ResultSize: &size}
	case "join":
		size := checker.SizeEstimate{}
		if of := e.elements(args[0]); of != nil {
			size = first.Multiply(e.size(of))
		}
		if len(args) > 1 {
			between := checker.SizeEstimate{Min: max(first.Min, 1) - 1, Max: max(first.Max, 1) - 1}
			size = size.Add(e.size(args[1]).Multiply(between))
		}
		return &checker.CallEstimate{CostEstimate: reading(size, 1), ResultSize: &size}
	case "find", "findAll":
		if len(args) > 1 {
			return &checker.CallEstimate{CostEstimate: searching(first, e.size(args[1])), ResultSize: &checker.SizeEstimate{Max: first.Max}}
		}
	case "ip", "cidr", "isIP", "isCIDR", "quantity", "isQuantity", "semver", "isSemver":
		return cost(reading(first, 1))
	case "ip.isCanonical":
		return cost(reading(first, 2))
	case "containsIP", "containsCIDR":
		c := within(2)
		if function == "containsCIDR" {
			c = c.Add(within(1)).Add(checker.FixedCostEstimate(1))
		}
		if strings.HasSuffix(overload, "_string") {
			c = c.Add(reading(e.size(args[1]), 1))
		}
		return cost(c)
	case "validate":
		return cost(reading(e.size(args[1]), 1).MultiplyByCostFactor(longestFormat * common.RegexStringLengthCostFactor))
	}
	return nil
}

// simple are the functions that cost the same whatever they are given.
func simple(function, overload string) bool {
	switch function {
	case "format.named", "sign", "asInteger", "isInteger", "asApproximateFloat", "isGreaterThan", "isLessThan", "compareTo", "add", "sub", "major", "minor", "patch",
		"getScheme", "getHostname", "getHost", "getPort", "getEscapedPath", "getQuery",
		"masked", "prefixLength", "family", "isUnspecified", "isLoopback", "isLinkLocalMulticast", "isLinkLocalUnicast", "isGlobalUnicast",
		"serviceAccount", "path", "group", "resource", "subresource", "namespace", "name", "allowed", "reason", "error", "errored":
		return true
	}
	return overload == "cidr_ip"
}

// equality is the cost of comparing values that only Kubernetes has; nil for others.
func equality(args []checker.AstNode) *checker.CallEstimate {
	t := args[0].Type()
	if !t.IsExactType(args[1].Type()) {
		return nil
	}
	most := uint64(1)
	switch t.TypeName() {
	case "kubernetes.Quantity", "kubernetes.Semver", ipTypeName, cidrTypeName:
	case "kubernetes.NamedFormat":
		most = uint64(math.Ceil(longestFormatName * common.StringTraversalCostFactor))
	case "kubernetes.URL":
		if s := args[1].ComputedSize(); s != nil {
			most = reading(*s, 1).Max
		}
	default:
		return nil
	}
	return &checker.CallEstimate{CostEstimate: checker.CostEstimate{Min: 1, Max: most}}
}

// replaced is how long a text can be in which another was replaced.
func replaced(text, old, new checker.SizeEstimate) checker.SizeEstimate {
	var times, kept checker.SizeEstimate
	switch {
	case old.Min == 0: // around each character
		times.Max, kept.Max = text.Max, text.Max
		if times.Max < math.MaxUint64 {
			times.Max++
		}
	case new.Max <= old.Min:
		kept.Max = text.Max
	default:
		times.Max = uint64(math.Ceil(float64(text.Max) / float64(old.Min)))
	}
	switch {
	case old.Max == 0:
		times.Min, kept.Min = text.Min, text.Min
		if times.Min < math.MaxUint64 {
			times.Min++
		}
	case old.Max <= new.Min:
		kept.Min = text.Min
	default:
		times.Min = uint64(math.Ceil(float64(text.Min) / float64(old.Max)))
	}
	return times.Multiply(new).Add(kept)
}

// element is what a list consists of, for the question how large that is.
type element struct {
	checker.AstNode
	path []string
	t    *types.Type
}

func (e *element) Path() []string                      { return e.path }
func (e *element) Type() *types.Type                   { return e.t }
func (e *element) ComputedSize() *checker.SizeEstimate { return nil }

// elements is what a list consists of; nil for what is no list.
func (estimator) elements(list checker.AstNode) *element {
	of := list.Type().Parameters()
	if len(of) == 0 {
		return nil
	}
	e := &element{AstNode: list, t: of[0]}
	if path := list.Path(); path != nil {
		e.path = append(append([]string{}, path...), "@items")
	}
	return e
}

// CallCost answers what a call of a function has cost; nil leaves it to the language.
func (estimator) CallCost(function, overload string, args []ref.Val, result ref.Val) *uint64 {
	if function == "check" {
		cost := uint64(checkCost)
		return &cost
	}
	if len(args) == 0 {
		return nil
	}
	size := func(v ref.Val) checker.SizeEstimate { return checker.FixedSizeEstimate(length(v)) }
	var cost uint64
	switch {
	case simple(function, overload):
		cost = 1
	default:
		switch function {
		case "_==_":
			if t := args[0].Type().TypeName(); !strings.HasPrefix(t, "kubernetes.") && t != ipTypeName && t != cidrTypeName {
				return nil
			}
			cost = 1
		case "fieldSelector", "labelSelector":
			cost = parsing(size(args[1])).Max
		case "isSorted", "sum", "max", "min", "indexOf", "lastIndexOf":
			cost = traversal(args[0])
		case "url", "lowerAscii", "upperAscii", "substring", "trim", "jsonpatch.escapeKey", "ip", "cidr", "isIP", "isCIDR", "quantity", "isQuantity", "semver", "isSemver":
			cost = reading(size(args[0]), 1).Max
		case "replace", "split", "ip.isCanonical":
			cost = reading(size(args[0]), 2).Max
		case "join":
			cost = reading(size(result), 2).Max
		case "find":
			cost = searching(size(args[0]), size(args[1])).Max
		case "findAll":
			cost = max(searching(size(args[0]), size(args[1])).Max, uint64(bytesCost(itemBytes*float64(length(result)))))
		case "containsIP", "containsCIDR":
			bytes := size(args[0])
			cost = reading(bytes, 2).Max
			if function == "containsCIDR" {
				cost += reading(bytes, 1).Max + 1
			}
			if strings.HasSuffix(overload, "_string") {
				cost += reading(size(args[1]), 1).Max
			}
		case "validate":
			if f, ok := args[0].(opaque[formatRule]); ok {
				cost = searching(size(args[1]), checker.FixedSizeEstimate(uint64(f.v.pattern))).Max
			}
		default:
			return nil
		}
	}
	return &cost
}

// traversal is the cost of going over a value and all that is in it.
func traversal(v ref.Val) uint64 {
	var cost uint64
	switch v := v.(type) {
	case types.String:
		return uint64(float64(len(v)) * common.StringTraversalCostFactor)
	case types.Bytes:
		return uint64(float64(len(v)) * common.StringTraversalCostFactor)
	case traits.Lister:
		for it := v.Iterator(); it.HasNext() == types.True; {
			cost += traversal(it.Next())
		}
		return cost
	case traits.Mapper:
		for it := v.Iterator(); it.HasNext() == types.True; {
			k := it.Next()
			cost += traversal(k) + traversal(v.Get(k))
		}
		return cost
	}
	return 1
}

func length(v ref.Val) uint64 {
	switch v := v.(type) {
	case opaque[netip.Prefix]:
		return uint64(v.v.Bits()+7) / 8
	case traits.Sizer:
		if n, ok := v.Size().(types.Int); ok {
			return uint64(n)
		}
	}
	return 1
}
