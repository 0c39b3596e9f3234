// Readers that do not decode their pages. The SDK needs more CPU to decode a page than a node needs to serve it, so on
// one machine its readers could not keep the nodes as busy as readers on other machines do.

package main

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
)

// The bytes at the start of each record that are checked. A multiple of three encodes without padding.
const skimmedBytes = 12

// skimmer is the HTTP client of one reader of one shard. It checks the count and order of the records in each page,
// and gives the SDK only the next iterator.
type skimmer struct {
	client kinesis.HTTPClient
	shard  *shard
	read   int
	body   *bytes.Buffer
}

func (s *skimmer) Do(request *http.Request) (*http.Response, error) {
	response, err := s.client.Do(request)
	if err != nil || response.StatusCode != http.StatusOK {
		return response, err
	}
	defer response.Body.Close()
	s.body.Reset()
	if _, err := s.body.ReadFrom(response.Body); err != nil {
		return nil, err
	}
	_, rest, _ := bytes.Cut(s.body.Bytes(), []byte(`"NextShardIterator":"`))
	iterator, _, _ := bytes.Cut(rest, []byte(`"`))
	response.Body = io.NopCloser(bytes.NewReader(fmt.Appendf(nil, `{"NextShardIterator":"%s"}`, iterator)))
	return response, s.check(s.body.Bytes())
}

func (s *skimmer) check(page []byte) error {
	first := s.read
	var data, text []byte
	for {
		var found bool
		if _, page, found = bytes.Cut(page, []byte(`Data":"`)); !found {
			return s.shard.checkCount(s.read-first, first)
		}
		_, data = s.shard.record(s.read, data)
		if text = base64.StdEncoding.AppendEncode(text[:0], data[:skimmedBytes]); !bytes.HasPrefix(page, text) {
			return fmt.Errorf("record %d of %s differs from the one that was written", s.read, s.shard.id)
		}
		s.read++
	}
}
