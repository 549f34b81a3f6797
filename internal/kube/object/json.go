package object

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

func isJSON(value []byte) bool { return bytes.HasPrefix(bytes.TrimLeft(value, " \t\r\n"), []byte("{")) }

func decodeJSON(value []byte) (Object, error) {
	parsed, err := parseJSON(value)
	if err != nil {
		return Object{}, fmt.Errorf("JSON: %w", err)
	}
	o := Object{Fields: parsed.(map[string]any)}
	if o.APIVersion() == "" || o.Kind() == "" {
		return Object{}, ErrNotObject
	}
	return o, nil
}

// parseJSON returns whole numbers as int64 and others as float64, as kubectl does.
func parseJSON(data []byte) (any, error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	var value any
	if err := d.Decode(&value); err != nil {
		return nil, err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("more than one value")
	}
	return convertNumbers(value)
}

func convertNumbers(value any) (any, error) {
	var err error
	switch value := value.(type) {
	case json.Number:
		if whole, err := value.Int64(); err == nil {
			return whole, nil
		}
		return value.Float64()
	case map[string]any:
		for name, v := range value {
			if value[name], err = convertNumbers(v); err != nil {
				return nil, err
			}
		}
	case []any:
		for i, v := range value {
			if value[i], err = convertNumbers(v); err != nil {
				return nil, err
			}
		}
	}
	return value, nil
}
