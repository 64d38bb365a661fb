package klamm

import (
	"encoding/base64"
	"encoding/json"
	"reflect"
	"time"
)

// depthMax ends the walk through a value that contains itself, which encoding/json then refuses.
const depthMax = 200

// valueTypes lists the JSON strings that stand for times and for bytes. klamm needs them to find a time in another
// spelling, and to convert a value with a schema.
type valueTypes struct {
	Times []string `json:"times,omitempty"`
	Bytes []string `json:"bytes,omitempty"`
}

// typesIn returns the argument "types" for some keys and values, or nil if they need none.
func typesIn(values ...any) any {
	var types valueTypes
	for _, value := range values {
		if _, isBytes := value.([]byte); !isBytes { // these are the whole key or value, and are sent as they are
			types.collect(reflect.ValueOf(value), 0)
		}
	}
	if types.Times == nil && types.Bytes == nil {
		return nil
	}
	return types
}

// collect reports false if the value is nested too deeply.
func (t *valueTypes) collect(value reflect.Value, depth int) bool {
	if depth > depthMax {
		return false
	}
	var parts []reflect.Value
	switch kind := value.Kind(); {
	case kind == reflect.Pointer || kind == reflect.Interface:
		parts = append(parts, value.Elem())
	case kind == reflect.Invalid:
	case value.Type() == reflect.TypeFor[time.Time]() && value.CanInterface():
		t.Times = append(t.Times, value.Interface().(time.Time).Format(time.RFC3339Nano))
	case kind == reflect.Slice && value.Type().Elem().Kind() == reflect.Uint8:
		if !value.Type().Implements(reflect.TypeFor[json.Marshaler]()) {
			t.Bytes = append(t.Bytes, base64.StdEncoding.EncodeToString(value.Bytes()))
		}
	case kind == reflect.Slice || kind == reflect.Array:
		for i := range value.Len() {
			parts = append(parts, value.Index(i))
		}
	case kind == reflect.Map:
		for entry := value.MapRange(); entry.Next(); {
			parts = append(parts, entry.Value())
		}
	case kind == reflect.Struct:
		for i := range value.NumField() {
			if field := value.Type().Field(i); (field.IsExported() || field.Anonymous) && field.Tag.Get("json") != "-" {
				parts = append(parts, value.Field(i))
			}
		}
	}
	for _, part := range parts {
		if !t.collect(part, depth+1) {
			return false
		}
	}
	return true
}
