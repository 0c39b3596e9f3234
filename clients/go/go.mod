module thalweg

go 1.24.0

require (
	github.com/klauspost/compress v1.19.2
	google.golang.org/grpc v1.79.3
	google.golang.org/protobuf v1.36.11
)

// Only the tests import these. gRPC requires the same versions.
require (
	go.opentelemetry.io/otel v1.39.0
	go.opentelemetry.io/otel/trace v1.39.0
)

require (
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	golang.org/x/net v0.48.0 // indirect
	golang.org/x/sys v0.39.0 // indirect
	golang.org/x/text v0.32.0 // indirect
	google.golang.org/genproto/googleapis/rpc v0.0.0-20251202230838-ff82c1b0f217 // indirect
)
