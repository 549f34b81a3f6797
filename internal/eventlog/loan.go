package eventlog

import (
	"bytes"
	"sync"
)

// Loan is memory for values that are needed only until a response is sent. It is used
// again after Return, so a list leaves no work for the garbage collector. The garbage collector frees
// a Loan that is never returned.
//
// The zero value is ready for use, by one goroutine at a time. A nil Loan lends nothing:
// its copies last.
type Loan struct {
	blocks []*loanBlock
	free   []byte // the rest of the last block
	parts  []*Loan
}

// LoanBytes is how much memory a Loan takes at a time.
const LoanBytes = 128 << 10

// maxLoanedValue is the largest value stored in a block, which also bounds a block's wasted
// space.
const maxLoanedValue = LoanBytes / 8

type loanBlock [LoanBytes]byte

var loanBlocks = sync.Pool{New: func() any { return new(loanBlock) }}

// Clone returns a copy of value that is valid until Return.
func (l *Loan) Clone(value []byte) []byte {
	n := len(value)
	if l == nil || n == 0 || n > maxLoanedValue {
		return bytes.Clone(value)
	}
	if n > len(l.free) {
		block := loanBlocks.Get().(*loanBlock)
		l.blocks, l.free = append(l.blocks, block), block[:]
	}
	lent := l.free[:n:n]
	l.free = l.free[n:]
	copy(lent, value)
	return lent
}

// Part returns a loan for another goroutine. It ends with l.
func (l *Loan) Part() *Loan {
	if l == nil {
		return nil
	}
	part := new(Loan)
	l.parts = append(l.parts, part)
	return part
}

// Return ends the loan. Nobody may use its values afterwards.
func (l *Loan) Return() {
	if l == nil {
		return
	}
	for _, block := range l.blocks {
		loanBlocks.Put(block)
	}
	for _, part := range l.parts {
		part.Return()
	}
	*l = Loan{}
}
