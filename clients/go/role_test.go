package thalweg

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/anypb"
)

// tests/clients/conformance/roles.py tests roles and quotas with a real node.
func TestMistakesInTheSettingsOfARoleAreNamed(t *testing.T) {
	for said, cluster := range map[string]*Cluster{
		"needs a token":         {Role: "app"},
		"cannot read the token": {TokenFile: filepath.Join(t.TempDir(), "missing")},
		"is empty":              {TokenFile: os.DevNull},
		"a key or a token":      {TokenFile: os.DevNull, AccessKey: AccessKey{"id", "secret"}},
	} {
		if _, err := cluster.open(); err == nil || !strings.Contains(err.Error(), said) {
			t.Error(said, err)
		}
	}
}

func TestAThrottledCallWaitsAsLongAsTheNodeAsks(t *testing.T) {
	t.Parallel()
	encode := func(fields ...string) (message []byte) {
		for i, text := range fields {
			message = protowire.AppendString(protowire.AppendTag(message, protowire.Number(i+1), protowire.BytesType), text)
		}
		return message
	}
	info := encode("THROTTLED", "thalweg", string(encode("retry_after_ms", "700")))
	throttled := status.New(codes.ResourceExhausted, "over the quota").Proto()
	throttled.Details = []*anypb.Any{{TypeUrl: "type.googleapis.com/google.rpc.ErrorInfo", Value: info}}
	tries := attempts{addresses: []string{"node"}}
	began := time.Now()
	isFinal := tries.isFinal((&connection{}).failure(status.ErrorProto(throttled), nil))
	tries.next(t.Context())
	if waited := time.Since(began); isFinal || waited < 700*time.Millisecond {
		t.Fatal(isFinal, waited)
	}
}
