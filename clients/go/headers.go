package thalweg

import (
	"slices"
	"time"
	"unicode/utf8"

	"thalweg/internal/thalwegv1"
)

// The limit of a header's name, and what the batch format of record.proto needs besides names and values.
const (
	headerNameBytesMax = 65535

	flagsBytes, producerTimeBytes, headerLengthsBytes, keyLengthBytes = 1, 8, 6, 4
)

// Header is a name and a value that travel with a record. A record may have a name several times.
type Header struct {
	// Name has at most 65,535 bytes of UTF-8.
	Name string
	// Value is nil for Kafka's null, which differs from an empty value.
	Value []byte
}

// TextHeader returns a header whose value is a text.
func TextHeader(name, value string) Header { return Header{Name: name, Value: []byte(value)} }

// attributes are behind one pointer, so that the many records without them stay small. Copies of a Record share them,
// so the setters replace them.
type attributes struct {
	headers      []Header
	producerTime time.Time
	binaryKey    []byte
	hasNullKey   bool
	isTombstone  bool
	// The partition key with which the record was read. The binary or null key applies only while that is unchanged.
	keyAsRead string
}

// SetHeaders replaces the headers of a record that is to be written. They count towards its size. The values must not
// be changed before the record's result is there.
func (r *Record) SetHeaders(headers ...Header) {
	changed := r.attributesOrNone()
	changed.headers = slices.Clone(headers)
	r.attributes = &changed
}

// SetProducerTime sets the time of the event for a record that is to be written. The cluster keeps whole milliseconds.
// The zero time means none.
func (r *Record) SetProducerTime(at time.Time) {
	changed := r.attributesOrNone()
	changed.producerTime = at
	r.attributes = &changed
}

// Headers returns the headers in the order in which they were written.
func (r *Record) Headers() []Header { return slices.Clip(r.attributesOrNone().headers) }

// Header returns the value of the last header with this name. It is nil if there is none, or if its value is null.
func (r *Record) Header(name string) []byte {
	for _, one := range slices.Backward(r.Headers()) {
		if one.Name == name {
			return one.Value
		}
	}
	return nil
}

// ProducerTime returns the time that the producer gave, or the zero time.
func (r *Record) ProducerTime() time.Time { return r.attributesOrNone().producerTime }

// BinaryKey returns the key that a producer of Kafka gave if it is not 1 to 256 characters, and otherwise nil.
// PartitionKey is its MD5 in hexadecimal then.
func (r *Record) BinaryKey() []byte { return r.attributesOrNone().binaryKey }

// HasNullKey tells whether a producer of Kafka wrote the record without a key. The node has chosen PartitionKey then.
func (r *Record) HasNullKey() bool { return r.attributesOrNone().hasNullKey }

// IsTombstone tells whether a producer of Kafka wrote the record with the value null. Data is empty then.
func (r *Record) IsTombstone() bool { return r.attributesOrNone().isTombstone }

func (r *Record) attributesOrNone() attributes {
	if r.attributes == nil {
		return attributes{}
	}
	return *r.attributes
}

// attributesOf returns nil if the record has none.
func attributesOf(message *thalwegv1.WorkRecord) *attributes {
	isOfKafka := message.BinaryKey != nil || message.GetHasNullKey() || message.GetIsTombstone()
	if len(message.GetHeaders()) == 0 && message.ProducerTimeMs == nil && !isOfKafka {
		return nil
	}
	made := &attributes{binaryKey: message.GetBinaryKey(), hasNullKey: message.GetHasNullKey(), isTombstone: message.GetIsTombstone()}
	made.keyAsRead = message.GetPartitionKey()
	made.headers = slices.Grow(made.headers, len(message.GetHeaders()))
	for _, one := range message.GetHeaders() {
		made.headers = append(made.headers, Header{Name: one.GetName(), Value: one.GetValue()})
	}
	if message.ProducerTimeMs != nil {
		made.producerTime = time.UnixMilli(message.GetProducerTimeMs())
	}
	return made
}

// memory returns the bytes that count towards the bounds of a worker.
func (a *attributes) memory() int {
	if a == nil {
		return 0
	}
	bytes := len(a.binaryKey)
	for _, one := range a.headers {
		bytes += headerLengthsBytes + len(one.Name) + len(one.Value)
	}
	return bytes
}

// putInto adds the attributes to a message that already has its partition key and data, and checks the names.
func (a *attributes) putInto(message *thalwegv1.PutRecord) *Error {
	if a == nil {
		return nil
	}
	for _, one := range a.headers {
		if len(one.Name) > headerNameBytesMax {
			return invalid("a header name has %d bytes, but the maximum is %d", len(one.Name), headerNameBytesMax)
		}
		if !utf8.ValidString(one.Name) {
			return invalid("the header name %q is not valid UTF-8: encode it, for example as hexadecimal", one.Name)
		}
		message.Headers = append(message.Headers, &thalwegv1.Header{Name: one.Name, Value: one.Value})
	}
	if !a.producerTime.IsZero() {
		millis := a.producerTime.UnixMilli()
		message.ProducerTimeMs = &millis
	}
	// A partition key or data that the program has set after reading the record takes precedence.
	if message.GetPartitionKey() == a.keyAsRead {
		message.BinaryKey = a.binaryKey
		message.HasNullKey = a.hasNullKey
	}
	message.IsTombstone = a.isTombstone && len(message.GetData()) == 0
	return nil
}

// attributeBytes returns what the attributes add to the size of a record, as the cluster counts it.
func attributeBytes(message *thalwegv1.PutRecord) int {
	if !hasAttributes(message) {
		return 0
	}
	bytes := flagsBytes
	if message.ProducerTimeMs != nil {
		bytes += producerTimeBytes
	}
	if message.BinaryKey != nil {
		bytes += keyLengthBytes + len(message.BinaryKey)
	}
	for _, one := range message.GetHeaders() {
		bytes += headerLengthsBytes + len(one.GetName()) + len(one.GetValue())
	}
	return bytes
}

func hasAttributes(message *thalwegv1.PutRecord) bool {
	return message != nil && (len(message.Headers) > 0 || message.ProducerTimeMs != nil || hasKafkaFields(message))
}

func hasKafkaFields(message *thalwegv1.PutRecord) bool {
	return message.GetBinaryKey() != nil || message.GetHasNullKey() || message.GetIsTombstone()
}
