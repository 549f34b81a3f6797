package config

import (
	"bytes"
	"encoding/json"

	"github.com/sirupsen/logrus"
)

// jsonFormatter writes each entry as one line of JSON with etcd's field names. Time, level
// and message come first, whereas logrus's own formatter sorts the fields by name.
type jsonFormatter struct{}

// Format implements logrus.Formatter.
func (jsonFormatter) Format(e *logrus.Entry) ([]byte, error) {
	first := struct {
		Time    string `json:"ts"`
		Level   string `json:"level"`
		Message string `json:"msg"`
	}{e.Time.Format("2006-01-02T15:04:05.000000Z0700"), e.Level.String(), e.Message}
	var line bytes.Buffer
	to := json.NewEncoder(&line)
	to.SetEscapeHTML(false)
	if err := to.Encode(first); err != nil || len(e.Data) == 0 {
		return line.Bytes(), err
	}
	fields := make(map[string]any, len(e.Data))
	for name, value := range e.Data {
		if err, ok := value.(error); ok {
			value = err.Error() // errors have no JSON of their own
		}
		switch name {
		case "ts", "level", "msg":
			name = "fields." + name
		}
		fields[name] = value
	}
	line.Truncate(line.Len() - len("}\n"))
	comma := line.Len()
	if err := to.Encode(fields); err != nil {
		return nil, err
	}
	line.Bytes()[comma] = ',' // in place of the brace that opens the fields
	return line.Bytes(), nil
}
