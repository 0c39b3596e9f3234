package thalweg

//lint:file-ignore SA1019 The replacement registers gzip for all gRPC clients and servers of the program.

import (
	"bytes"
	"errors"
	"io"
	"regexp"
	"sync"

	"github.com/klauspost/compress/gzip"
	"google.golang.org/grpc"
)

var (
	compressRequests    = grpc.WithCompressor(gzipCompressor{})
	decompressResponses = grpc.WithDecompressor(gzipDecompressor{})

	loopback    = regexp.MustCompile(`^(localhost|127[0-9.]+|\[::1\]):\d+$`)
	gzipReaders = sync.Pool{New: func() any { return new(gzip.Reader) }}
	gzipWriters = sync.Pool{New: func() any {
		// The level is valid, and skips incompressible data quickly.
		writer, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed)
		return writer
	}}
)

// compresses tells whether the settings allow compression on the way to this node.
func (n *nodes) compresses(address string) bool {
	return n.compression == "gzip" || n.compression == "auto" && !loopback.MatchString(address)
}

type gzipCompressor struct{}

func (gzipCompressor) Type() string { return "gzip" }

func (gzipCompressor) Do(into io.Writer, message []byte) error {
	writer := gzipWriters.Get().(*gzip.Writer)
	defer gzipWriters.Put(writer)
	writer.Reset(into)
	_, err := writer.Write(message)
	return errors.Join(err, writer.Close())
}

type gzipDecompressor struct{}

func (gzipDecompressor) Type() string { return "gzip" }

// Do stops just after the limit, which gRPC then reports.
func (gzipDecompressor) Do(from io.Reader) ([]byte, error) {
	reader := gzipReaders.Get().(*gzip.Reader)
	defer gzipReaders.Put(reader)
	if err := reader.Reset(from); err != nil {
		return nil, err
	}
	var message bytes.Buffer
	_, err := message.ReadFrom(io.LimitReader(reader, messageBytesMax+1))
	return message.Bytes(), err
}
