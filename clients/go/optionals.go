package thalweg

import (
	"math"
	"time"

	"google.golang.org/protobuf/proto"
)

// optionals turns settings into fields that are absent for a zero, and keeps the error of one that no field can hold.
type optionals struct{ err error }

func (o *optionals) millis(name string, value time.Duration) *uint64 {
	if value == 0 {
		return nil
	}
	if value < time.Millisecond {
		o.err = invalid("`%s` is %v, but must be at least 1ms", name, value)
	}
	return proto.Uint64(uint64(value.Milliseconds()))
}

func (o *optionals) count(name string, value int) *uint32 {
	if value == 0 {
		return nil
	}
	if value < 0 || int64(value) > math.MaxUint32 {
		o.err = invalid("`%s` is %d, but must be from 1 to 2^32 - 1", name, value)
	}
	return proto.Uint32(uint32(value))
}

// countOrNone is for a setting in which -1 stands for the cluster's 0.
func (o *optionals) countOrNone(name string, value int) *uint32 {
	if value == -1 {
		return proto.Uint32(0)
	}
	return o.count(name, value)
}
