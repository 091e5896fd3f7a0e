package agentapi

import (
	"fmt"
	"reflect"
	"strings"
)

const (
	// UnitField is the field selector that names the agent of a declared unit.
	UnitField = "status.agent"

	// PhaseField is the field selector of its phase.
	PhaseField = "status.phase"

	// GroupField is the field selector of the set or gang of a unit that has peers.
	GroupField = "status.keelson.group"

	// PinnedField is the field selector that is "true" for a unit which its data pins to an agent.
	PinnedField = "status.keelson.data.pinned"

	// SavedLogSubresource of a unit takes the end of its log from its agent, up to MaxSavedLogBytes.
	SavedLogSubresource = "keelson-saved-log"
	MaxSavedLogBytes    = 1 << 20
)

// StartsExhausted reports whether a unit with a Policy.MaxStarts may not start again. Each sleep returns one start.
func StartsExhausted(maxStarts, starts, sleeps int32) bool {
	return maxStarts > 0 && starts-sleeps >= maxStarts
}

// LocateStatus returns a function that finds the S in objects of a Go type. Their field Status must be an S, or embed one.
func LocateStatus[S any](object reflect.Type) (func(obj any) *S, error) {
	want := reflect.TypeFor[S]()
	status, ok := object.Elem().FieldByName("Status")
	index := status.Index
	if ok && status.Type != want {
		at, err := embedded(status.Type, want)
		if err != nil {
			return nil, err
		}
		index, ok = append(index, at), at >= 0
	}
	if !ok {
		return nil, fmt.Errorf("its status must be an %s, or a struct that embeds one with the tag `json:\",inline\"`", want)
	}
	return func(obj any) *S { return reflect.ValueOf(obj).Elem().FieldByIndex(index).Addr().Interface().(*S) }, nil
}

// embedded returns the index of the field by which outer embeds inner, or -1.
func embedded(outer, inner reflect.Type) (int, error) {
	if outer.Kind() != reflect.Struct {
		return -1, nil
	}
	at, ok := outer.FieldByName(inner.Name())
	isEmbedded := ok && len(at.Index) <= 1 && at.Anonymous
	if !isEmbedded || at.Type != inner || jsonName(at) != "" {
		return -1, nil
	}
	innerFields := reflect.VisibleFields(inner)
	for _, own := range reflect.VisibleFields(outer) {
		for _, taken := range innerFields {
			if own.Index[0] != at.Index[0] && jsonName(own) == jsonName(taken) {
				return -1, fmt.Errorf("%s.%s has the JSON name %q, which %s uses: rename it", outer, own.Name, jsonName(own), inner)
			}
		}
	}
	return at.Index[0], nil
}

func jsonName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name
}
