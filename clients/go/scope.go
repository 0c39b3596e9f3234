package thalweg

import "context"

// Scope tracks the records that one goroutine sends with a shared producer. It is not safe for concurrent use, and needs
// no closing.
type Scope struct {
	producer *Producer
	sent     []*Result
}

// Scope returns an empty scope, for example for one web request.
func (p *Producer) Scope() *Scope { return &Scope{producer: p} }

// Send is Producer.Send for a record of this scope.
func (s *Scope) Send(ctx context.Context, record *Record) *Result {
	return s.track(s.producer.Send(ctx, record))
}

// TrySend is Producer.TrySend for a record of this scope.
func (s *Scope) TrySend(record *Record) *Result { return s.track(s.producer.TrySend(record)) }

func (s *Scope) track(sent *Result) *Result {
	s.sent = append(withoutSettled(s.sent), sent)
	return sent
}

// Flush is Producer.Flush for the records of this scope. No other flush affects its result.
func (s *Scope) Flush(ctx context.Context) error {
	outbox := s.producer.opened()
	covered := s.sent
	if err := outbox.await(ctx, covered); err != nil {
		return err
	}
	s.sent = nil
	return outbox.endFlush(covered)
}
