package thalweg

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"thalweg/internal/thalwegv1"
)

// A record may have 10 MiB, and comes with its key.
const messageBytesMax = 16 << 20

// A node writes about so much at once.
const readBufferBytes = 128 << 10

// So begins what a node says to a client whose connection is not encrypted, or whose certificate has expired.
const tlsDemand = "this port accepts only "

// connection is a connection to one node.
type connection struct {
	*grpc.ClientConn
	address string
	// A copy, which the renewal of a session may read at any time.
	nodes nodes
	// Whether the node was reached. Before that, no call can have changed anything.
	isReached atomic.Bool
	// What to do if no certificate fits.
	remedy   atomic.Pointer[string]
	watch    silenceWatch
	endWatch context.CancelFunc
	// Whether the node may send a long call to another one in the client's zone.
	mayRedirect bool
}

func (n *nodes) connect(address string, options ...grpc.DialOption) (*connection, *Error) {
	made := &connection{address: address, nodes: *n}
	if n.tls != nil {
		// Certificates are renewed on disk. While the files cannot be used, the earlier ones serve.
		if renewed, err := n.tls.read(); err == nil {
			n.transport = renewed
		}
	}
	transport := n.transport
	if n.tls != nil {
		transport = handshakeWatch{transport, address, &made.remedy}
	}
	conn, err := grpc.NewClient(resolverScheme+":///"+address, append(options,
		decompressResponses,
		grpc.WithResolvers(nameResolver(address)),
		grpc.WithContextDialer(made.watch.dial),
		grpc.WithTransportCredentials(transport),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(messageBytesMax), grpc.ForceCodecV2(newCodec())),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: silenceMax}),
		// Finds a connection whose other end is gone, if that node sends no heartbeats.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		grpc.WithUnaryInterceptor(made.authorizeUnary),
		grpc.WithStreamInterceptor(made.authorizeStream),
		grpc.WithStatsHandler(connectionWatch{&made.isReached}),
		grpc.WithReadBufferSize(readBufferBytes),
		grpc.WithNoProxy(),
		grpc.WithDisableServiceConfig(),
		// The library repeats calls itself, at other nodes.
		grpc.WithDisableRetry(),
	)...)
	if err != nil {
		return nil, invalid("cannot connect to %s: %w", address, err)
	}
	made.ClientConn = conn
	ctx, cancel := context.WithCancel(context.Background())
	made.endWatch = cancel
	go made.watch.run(ctx, func() { _ = conn.Invoke(ctx, probeMethod, &emptypb.Empty{}, &emptypb.Empty{}) })
	return made, nil
}

func (c *connection) Close() error {
	c.endWatch()
	return c.ClientConn.Close()
}

// leave closes the connection of a call that has ended with `err`.
func (c *connection) leave(ctx context.Context, err *Error) {
	c.avoidAfter(ctx, err)
	_ = c.Close()
}

// avoidAfter notes an error that another node may not have, unless the program has cancelled the call.
func (c *connection) avoidAfter(ctx context.Context, err *Error) {
	if err != nil && err.isTransient && !errors.Is(ctx.Err(), context.Canceled) {
		avoid(c.watch.peer())
	}
}

func (c *connection) authorize(ctx context.Context, method string) (context.Context, *Error) {
	if c.nodes.zone != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "thalweg-zone", c.nodes.zone)
	}
	if c.nodes.compresses(c.address) {
		ctx = metadata.AppendToOutgoingContext(ctx, "thalweg-compression", c.nodes.compression)
	}
	key := c.nodes.key
	if c.nodes.role != nil && method != thalwegv1.SessionService_AssumeRole_FullMethodName && method != probeMethod {
		var err *Error
		if key, err = c.nodes.role.key(ctx, c); err != nil {
			return nil, err
		}
	}
	if key == nil {
		return ctx, nil
	}
	return metadata.AppendToOutgoingContext(ctx, "authorization", key.authorization(method, time.Now())), nil
}

func (c *connection) authorizeUnary(ctx context.Context, method string, request, response any, conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	signed, err := c.authorize(ctx, method)
	if err != nil {
		return err
	}
	// A producer's connection also carries the exchange of a token.
	return invoke(signed, method, request, response, conn, append(options, grpc.UseCompressor(encoding.Identity))...)
}

func (c *connection) authorizeStream(ctx context.Context, description *grpc.StreamDesc, conn *grpc.ClientConn, method string,
	open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	signed, err := c.authorize(ctx, method)
	if err != nil {
		return nil, err
	}
	if c.mayRedirect {
		signed = metadata.AppendToOutgoingContext(signed, "thalweg-redirect", "1")
	}
	return open(metadata.AppendToOutgoingContext(signed, "thalweg-heartbeats", "1"), description, conn, method, options...)
}

// connectionWatch notes that a connection was made.
type connectionWatch struct{ isReached *atomic.Bool }

func (w connectionWatch) HandleConn(_ context.Context, event stats.ConnStats) {
	if _, ok := event.(*stats.ConnBegin); ok {
		w.isReached.Store(true)
	}
}

func (connectionWatch) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (connectionWatch) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (connectionWatch) HandleRPC(context.Context, stats.RPCStats)                         {}

// The reasons of statuses without details: these come from the connection, or from other servers.
var reasonsOfCodes = map[codes.Code]Reason{
	codes.Canceled:          ErrTimeout,
	codes.DeadlineExceeded:  ErrTimeout,
	codes.InvalidArgument:   ErrInvalidArgument,
	codes.Unimplemented:     ErrInvalidArgument,
	codes.ResourceExhausted: ErrThrottled,
	codes.Unauthenticated:   ErrUnauthenticated,
	codes.PermissionDenied:  ErrPermissionDenied,
}

// failure returns the error for a call that has failed. `header` is what the node has sent first, if anything: for a call
// that it has refused at once, the trailer.
func (c *connection) failure(err error, header metadata.MD) *Error {
	var ofExchange *Error
	if errors.As(err, &ofExchange) {
		return ofExchange
	}
	made := c.errorOf(err, header)
	if made.Reason == ErrUnauthenticated && c.nodes.role != nil {
		c.nodes.role.noteRefusal()
		// The next attempt gets a new session.
		made.Reason, made.isTransient = ErrUnavailable, true
	}
	return made
}

func (c *connection) errorOf(err error, header metadata.MD) *Error {
	if errors.Is(err, io.EOF) {
		return newError(ErrUnavailable, true, "the node at "+c.address+" ended the call")
	}
	said := status.Convert(err)
	if info, ok := errorInfoIn(said.Proto().GetDetails()); ok {
		made := newError(Reason(info.reason), info.metadata["applied"] == "unknown", said.Message())
		made.RequestID = requestIDIn(header)
		made.redirect = info.metadata["leader_address"]
		made.isPlanned = info.metadata["planned"] != ""
		made.isMisfit = strings.HasPrefix(said.Message(), tlsDemand)
		if delay, err := strconv.ParseUint(info.metadata["retry_after_ms"], 10, 32); err == nil {
			made.retryAfter = min(durationOf(delay), retryAfterMax)
		}
		return made
	}
	remedy := remedyOfAlert(c.address, said.Message())
	if found := c.remedy.Load(); found != nil && !c.isReached.Load() {
		remedy = *found
	}
	if remedy != "" {
		made := newError(ErrUnavailable, false, remedy)
		made.isMisfit = true
		return made
	}
	reason, ok := reasonsOfCodes[said.Code()]
	// gRPC turns some resets into the codes of refusals, although the node may have got the call (RFC 9113, 8.7).
	if !ok || reason == ErrPermissionDenied && strings.Contains(said.Message(), "RST_STREAM") {
		reason = ErrOutcomeUnknown
	}
	message := said.Message()
	if c.watch.isSilent.Load() {
		message = "the node stopped responding"
	}
	switch {
	case said.Code() == codes.Unimplemented:
		message = fmt.Sprintf("the node at %s runs a version that does not support this call (%s): upgrade it", c.address, message)
	case !c.isReached.Load():
		reason, message = ErrUnavailable, fmt.Sprintf("cannot connect to %s: %s", c.address, causeIn(message))
	case reason == ErrTimeout || reason == ErrOutcomeUnknown:
		message = fmt.Sprintf("no answer from %s: %s", c.address, causeIn(message))
	}
	perhapsApplied := c.isReached.Load() && (reason == ErrTimeout || reason == ErrOutcomeUnknown || reason == ErrThrottled)
	made := newError(reason, perhapsApplied, message)
	made.isUnimplemented = said.Code() == codes.Unimplemented
	// While a cluster is being upgraded, another node may know the call.
	made.mayBeOutdated = made.mayBeOutdated || made.isUnimplemented
	made.RequestID = requestIDIn(header)
	return made
}

// connectionError matches what gRPC adds to the cause of a broken connection.
var connectionError = regexp.MustCompile(`.*desc = "(?:transport: )?(?:Error while dialing: )?(.*?)"`)

func causeIn(message string) string {
	if parts := connectionError.FindStringSubmatch(message); parts != nil {
		return parts[1]
	}
	return message
}

// requestIDIn returns the id by which the logs of the nodes name a call; empty if no node has answered.
func requestIDIn(header metadata.MD) string {
	if ids := header.Get("x-request-id"); len(ids) > 0 {
		return ids[0]
	}
	return ""
}
