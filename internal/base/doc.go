// Package base has no code. Its packages are small utilities that know nothing of the log, the store or Kubernetes.
//
// An error has a cause, a code and a hint (advice). Packages that may not name flags or commands take their hints from hints. Background
// work runs through jobs. Files become durable through durable, and large ones are written through paced. A server reaches its machine
// only through system.
package base
