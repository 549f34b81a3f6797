package units

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
)

// AllowInFlags makes the duration flags of fs accept what ParseDuration does, and the
// flags named *-bytes what ParseBytes does, and other integers what ParseInt does.
func AllowInFlags(fs *pflag.FlagSet) {
	fs.VisitAll(func(f *pflag.Flag) {
		switch {
		case f.Value.Type() == "duration":
			f.Value = durationValue{f.Value}
			if f.DefValue == "0s" { // the help omits only a default that pflag knows to be zero
				f.DefValue = "0"
			}
		case IsSize(f):
			f.Value = bytesValue{f.Value}
		case strings.Contains(f.Value.Type(), "int"):
			f.Value = decimalValue{f.Value}
		}
	})
}

// IsSize reports whether f takes a number of bytes.
func IsSize(f *pflag.Flag) bool {
	return strings.HasSuffix(f.Name, "-bytes") && strings.Contains(f.Value.Type(), "int")
}

type durationValue struct{ pflag.Value }

func (v durationValue) Set(text string) error {
	d, err := ParseDuration(text)
	if n, isNumber := ParseInt(text); err != nil && isNumber {
		return fmt.Errorf("not a duration: write it with a unit, such as %ds if seconds are meant", n)
	}
	if err != nil {
		return err
	}
	return v.Value.Set(d.String())
}

type decimalValue struct{ pflag.Value }

func (v decimalValue) Set(text string) error {
	if n, ok := ParseInt(text); ok {
		text = strconv.FormatInt(n, 10)
	}
	return v.Value.Set(decimal(text)) // which reports a mistake, or takes a large uint64
}

type bytesValue struct{ pflag.Value }

func (v bytesValue) Set(text string) error {
	n, err := ParseBytes(text)
	if err != nil {
		return err
	}
	if v.Value.Set(strconv.FormatInt(n, 10)) != nil {
		return errors.New("the size is out of range")
	}
	return nil
}
