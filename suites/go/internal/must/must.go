// Package must ends a test client at its first unexpected error.
package must

import (
	"log"
	"os"
)

// Do exits if err is set.
func Do(err error) {
	if err != nil {
		exit(err)
	}
}

// Get returns value, or exits if err is set.
func Get[T any](value T, err error) T {
	if err != nil {
		exit(err)
	}
	return value
}

// exit logs the error with the line that has called Do or Get.
func exit(err error) {
	log.SetFlags(log.Lshortfile)
	_ = log.Output(3, err.Error())
	os.Exit(1)
}
