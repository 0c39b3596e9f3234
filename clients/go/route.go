package thalweg

import (
	"cmp"
	"time"

	"google.golang.org/grpc"
)

const (
	// How long to stay with the endpoints after the node in the zone has failed.
	redirectPause = 10 * time.Second
	// How long to send plain requests after a node of an earlier release has refused compressed ones.
	compressionPause = 10 * time.Minute
)

// route moves the long calls of one producer, worker or reader to its zone, and decides whether they compress requests.
//
// Holds: neither makes a call fail that would have succeeded without it.
type route struct {
	sendsRecords                  bool
	redirect                      string
	redirectsFrom, compressesFrom time.Time
	// The endpoint that has redirected. It is tried first after a failure, because the next one may be the failed node.
	origin string
	// The endpoint of the last call that was not redirected.
	endpoint string
	// About the present call.
	mayRedirect, compresses, isAnswered bool
}

// connect connects to the endpoint, or to the node that the previous call was redirected to.
func (r *route) connect(to *nodes, endpoint string) (*connection, *Error) {
	if r.redirect == "" {
		r.endpoint, r.origin = cmp.Or(r.origin, endpoint), ""
	}
	address := cmp.Or(r.redirect, r.endpoint)
	r.isAnswered = false
	r.mayRedirect = to.zone != "" && r.redirect == "" && time.Now().After(r.redirectsFrom)
	isWorthwhile := to.compresses(address) && (to.compression == "gzip" || to.zone == "")
	r.compresses = r.sendsRecords && isWorthwhile && time.Now().After(r.compressesFrom)
	var options []grpc.DialOption
	if r.compresses {
		options = append(options, compressRequests)
	}
	conn, err := to.connect(address, options...)
	if err == nil {
		conn.mayRedirect = r.mayRedirect
	}
	return conn, err
}

// failure returns the error to handle; nil if the node has read nothing, and the next call follows at once.
func (r *route) failure(err *Error) *Error {
	redirect := r.redirect
	r.redirect = ""
	switch {
	case r.isAnswered:
	case r.compresses && err.isUnimplemented:
		r.compressesFrom = time.Now().Add(compressionPause)
		return nil
	case redirect != "":
		r.redirectsFrom = time.Now().Add(redirectPause)
		return newError(ErrUnavailable, false, "cannot use "+redirect+", the node in this zone: "+err.Message)
	case r.mayRedirect && err.redirect != "":
		r.redirect, r.origin = err.redirect, r.endpoint
		return nil
	}
	return err
}
