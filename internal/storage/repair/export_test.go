package repair

// WithOnStep returns opt with a function that is called before each step of the installation.
func WithOnStep(opt Options, fn func()) Options {
	opt.onStep = fn
	return opt
}
