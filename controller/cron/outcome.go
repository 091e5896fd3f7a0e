package cron

import (
	"reflect"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// outcome is the result of a run.
type outcome int

const (
	unfinished outcome = iota
	succeeded
	failed
)

// reportsOutcome reports whether a kind has a field that outcomeOf reads.
func reportsOutcome(k *kind.Kind) bool {
	phase, conditions := outcomeFields(k.New())
	return phase.Kind() == reflect.String || conditions.Kind() == reflect.Slice
}

// outcomeOf follows the conventions of units and pods, and of arrays and Jobs.
func outcomeOf(run kind.Instance) outcome {
	phase, conditions := outcomeFields(run)
	switch phase.String() {
	case "Succeeded":
		return succeeded
	case "Failed", "Canceled":
		return failed
	}
	if conditions.Kind() != reflect.Slice {
		return unfinished
	}
	for _, c := range conditions.Seq2() {
		switch fieldOf(c, "Type").String() + "=" + fieldOf(c, "Status").String() {
		case "Complete=True":
			return succeeded
		case "Failed=True":
			return failed
		}
	}
	return unfinished
}

func outcomeFields(run kind.Instance) (phase, conditions reflect.Value) {
	status := fieldOf(reflect.ValueOf(run), "Status")
	return fieldOf(status, "Phase"), fieldOf(status, "Conditions")
}

// fieldOf returns a field of a struct, or the zero Value.
func fieldOf(v reflect.Value, name string) (value reflect.Value) {
	if v = reflect.Indirect(v); v.Kind() != reflect.Struct {
		return value
	}
	if field, ok := v.Type().FieldByName(name); ok {
		value, _ = v.FieldByIndexErr(field.Index) // an embedded pointer may be nil
	}
	return value
}
