package config

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/base/units"
)

// This file reads each kind of value. Flags, variables and files all end in these Set methods.

// allowSpellings makes the flags of pflag's own types accept what people and templates write.
func allowSpellings(flags *pflag.FlagSet) {
	units.AllowInFlags(flags)
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() == "bool" {
			f.Value = boolValue{f.Value}
		}
	})
}

// noticeOctal makes the numbers in flags remember a leading zero that would matter to etcd.
func noticeOctal(flags *pflag.FlagSet) {
	flags.VisitAll(func(f *pflag.Flag) {
		if kind := f.Value.Type(); strings.Contains(kind, "int") || kind == "ms" {
			f.Value = &numberValue{Value: f.Value}
		}
	})
}

// numberValue remembers the doubtOfOctal of its last text.
type numberValue struct {
	pflag.Value
	doubt string
}

func (v *numberValue) Set(text string) error {
	v.doubt = doubtOfOctal(text)
	return v.Value.Set(text)
}

// doubtOfOctal explains a number that is octal for etcd, and has another value in decimal. For any other, it returns "".
// Such a number stays decimal, because released settings depend on that.
func doubtOfOctal(text string) string {
	octal, err := strconv.ParseInt(strings.TrimSpace(text), 0, 64)
	if decimal, _ := units.ParseInt(text); err == nil && decimal != octal {
		return fmt.Sprintf("has a leading zero, and counts as %d: write %[1]d, or %d if octal is meant", decimal, octal)
	}
	return ""
}

// boolValue accepts what parseBool does.
type boolValue struct{ pflag.Value }

func (v boolValue) Set(text string) error {
	on, err := parseBool(text)
	if err != nil {
		return err
	}
	return v.Value.Set(strconv.FormatBool(on))
}

// parseBool also accepts the words of YAML 1.1, in which etcd's file is written.
func parseBool(text string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "t", "1", "yes", "y", "on":
		return true, nil
	case "false", "f", "0", "no", "n", "off":
		return false, nil
	}
	return false, errors.New("not true or false")
}

// listType is the pflag type of a list, which in a file may be a YAML list.
const listType = "list"

// keysValue is a list that grows when its flag is repeated, like the recipients of the age tool:
// a dropped key would be noticed only at a restore. An empty value clears it.
type keysValue string

func (k *keysValue) Set(text string) error {
	if *k != "" && text != "" {
		text = string(*k) + "," + text
	}
	*k = keysValue(text)
	return nil
}

func (k *keysValue) String() string { return string(*k) }
func (*keysValue) Type() string     { return listType }

// listValue is a list written with commas. A later value replaces an earlier
// one, also on the command line, as in etcd.
type listValue []string

func listVar(f *pflag.FlagSet, p *[]string, name, usage string) {
	f.Var((*listValue)(p), name, usage)
}

func (l *listValue) Set(text string) error {
	text = strings.TrimSpace(text)
	if text == "" { // as etcd takes it: not set
		*l = nil
		return nil
	}
	if strings.Contains(text, "\n") { // the reader would drop the other lines
		return errors.New("write a comma-separated list on one line")
	}
	items, err := csv.NewReader(strings.NewReader(text)).Read()
	if err != nil {
		return errors.New("write a comma-separated list")
	}
	for i := range items {
		items[i] = strings.TrimSpace(items[i])
	}
	*l = items
	return nil
}

func (l *listValue) Type() string   { return listType }
func (l *listValue) String() string { return strings.Join(*l, ",") }

// millisecondsValue is a duration that is written as a number of milliseconds.
type millisecondsValue time.Duration

func (m *millisecondsValue) Set(text string) error {
	n, err := countOf(time.Millisecond, text)
	if err != nil || n == 0 || n > math.MaxInt32 {
		return errors.New("write a number of milliseconds, such as 100")
	}
	*m = millisecondsValue(time.Duration(n) * time.Millisecond)
	return nil
}

func (m *millisecondsValue) Type() string { return "ms" }

func (m *millisecondsValue) String() string {
	return strconv.FormatInt(time.Duration(*m).Milliseconds(), 10)
}

// secondsValue is a number of seconds.
type secondsValue uint

func (s *secondsValue) Set(text string) error {
	n, err := countOf(time.Second, text)
	if err != nil || n > math.MaxUint {
		return errors.New("write a number of seconds, such as 300")
	}
	*s = secondsValue(n)
	return nil
}

func (s *secondsValue) Type() string   { return "uint" }
func (s *secondsValue) String() string { return strconv.FormatUint(uint64(*s), 10) }

// countOf parses a number of units, or a duration that is a whole number of them.
func countOf(unit time.Duration, text string) (uint64, error) {
	if d, err := units.ParseDuration(text); err == nil && d >= 0 && d%unit == 0 {
		return uint64(d / unit), nil
	}
	if n, ok := units.ParseInt(text); ok && n >= 0 {
		return uint64(n), nil
	}
	return strconv.ParseUint(text, 10, 64)
}

// invertedBool is a bool that stores the negation of its flag.
type invertedBool bool

func (n *invertedBool) Set(text string) error {
	yes, err := strconv.ParseBool(text)
	*n = invertedBool(!yes)
	return err
}

func (n *invertedBool) Type() string { return "bool" }

func (n *invertedBool) String() string { return strconv.FormatBool(!bool(*n)) }

// modeValue is permissions in octal.
type modeValue fs.FileMode

func (m *modeValue) Set(text string) error {
	text = strings.TrimSpace(text)
	if decimal, ok := decimalMode(text); ok {
		return fmt.Errorf("this may be a decimal number, as templates print a mode: write it in octal with a leading zero, "+
			"such as \"0%03o\", and in a template keep the quotes", decimal)
	}
	n, err := strconv.ParseUint(strings.TrimPrefix(text, "0o"), 8, 32)
	if err != nil || n == 0 || n > 0o777 {
		return errors.New("write permissions in octal, such as 0660")
	}
	*m = modeValue(n)
	return nil
}

// decimalMode returns the mode that text is if a template has printed it in decimal, as 432 for 0660.
// 600 and 660 are too large for that, and 400 and 440 are only common in octal.
func decimalMode(text string) (mode uint64, ok bool) {
	mode, err := strconv.ParseUint(text, 10, 32)
	isOctal := strings.HasPrefix(text, "0") || mode > 0o777 || text == "400" || text == "440"
	return mode, err == nil && !isOctal
}

func (m *modeValue) Type() string { return "mode" }

func (m *modeValue) String() string {
	if *m == 0 {
		return ""
	}
	return "0" + strconv.FormatUint(uint64(*m), 8)
}

// metricsValue is true for "extensive".
type metricsValue bool

func (m *metricsValue) Set(text string) error {
	text = strings.TrimSpace(text)
	if text != "basic" && text != "extensive" {
		return errors.New("use basic or extensive")
	}
	*m = text == "extensive"
	return nil
}

func (m *metricsValue) Type() string { return "metrics" }

func (m *metricsValue) String() string {
	if *m {
		return "extensive"
	}
	return "basic"
}
