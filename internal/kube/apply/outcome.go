package apply

import "errors"

// Result is the kind of an outcome.
type Result int

// The results.
const (
	Done   Result = iota // as planned; in a dry run, it would be
	Noted                // the text says more than the plan did
	Exists               // there was nothing to create
	Failed               // or, if the error is ErrUnknown, it may have
)

// Outcome says what has happened to an object. An object can have several.
type Outcome struct {
	Title  string
	Result Result
	Text   string // for people only
	Err    error  // with Failed
}

// Failure returns the outcome for an error.
func Failure(title string, err error) Outcome {
	text := err.Error()
	if !errors.Is(err, ErrUnknown) && !isDifference(err) {
		text = "failed: " + text
	}
	return Outcome{title, Failed, text, err}
}
