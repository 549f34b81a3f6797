package sharedlog

import "github.com/keelson-io/keelson/internal/storage/driver"

// Answers tracks whether the database is available.
type Answers = driver.Health

// NewAnswers returns an Answers for a database that is available.
func NewAnswers() *Answers { return driver.NewHealth() }
