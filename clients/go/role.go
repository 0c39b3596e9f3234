package thalweg

import (
	"context"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"thalweg/internal/thalwegv1"
)

const (
	// Parts of a session's lifetime. The last tenth is the margin for a call to reach its node.
	renewAt     = 0.5
	retryEvery  = 0.05
	usableUntil = 0.9
	// Most roles whose sessions the process keeps for later calls.
	knownRolesMax = 64
)

// role exchanges the token in a file for sessions, whose keys sign calls.
//
// Holds: a call waits for an exchange only if there is no usable session. A session that has signed a call is renewed in
// the background at half of its lifetime, so renewals end when the calls do.
type role struct {
	name, tokenFile string
	session         atomic.Pointer[roleSession]
}

type roleSession struct {
	key      AccessKey
	began    time.Time
	lifetime time.Duration
	renewal  sync.Once
}

func (s *roleSession) part(part float64) time.Duration {
	return time.Duration(part * float64(s.lifetime))
}

func (s *roleSession) isUsable() bool { return s != nil && time.Since(s.began) < s.part(usableUntil) }

type roleSettings struct{ addresses, name, tokenFile, token string }

// A Cluster has no state, and may be nil. Without these, each single request would need an exchange.
var (
	knownRoles   = map[roleSettings]*role{}
	knownRolesMu sync.Mutex
)

// findRole returns the role that the fields or the environment name; nil if there is none.
func (c *Cluster) findRole(addresses []string) (*role, error) {
	hasKey := c.AccessKey != AccessKey{} || c.CredentialsFile != ""
	isGiven := c.Role != "" || c.TokenFile != ""
	name := strings.TrimSpace(orVariable(c.Role, "THALWEG_ROLE"))
	tokenFile := strings.TrimSpace(orVariable(c.TokenFile, "THALWEG_TOKEN_FILE"))
	switch {
	case hasKey && isGiven:
		return nil, invalid("an access key cannot be used with `Role` or `TokenFile`: specify a key or a token")
	case hasKey, name == "" && tokenFile == "", !isGiven && strings.TrimSpace(os.Getenv("THALWEG_CREDENTIALS")) != "":
		return nil, nil
	case tokenFile == "":
		return nil, invalid("the role `%s` needs a token: set `TokenFile` or THALWEG_TOKEN_FILE", name)
	}
	token, err := readToken(tokenFile)
	if err != nil {
		return nil, err
	}
	settings := roleSettings{strings.Join(addresses, ","), name, tokenFile, token}
	knownRolesMu.Lock()
	defer knownRolesMu.Unlock()
	if known := knownRoles[settings]; known != nil && known.session.Load().isUsable() {
		return known, nil
	}
	if len(knownRoles) >= knownRolesMax {
		clear(knownRoles)
	}
	knownRoles[settings] = &role{name: name, tokenFile: tokenFile}
	return knownRoles[settings], nil
}

func readToken(path string) (string, *Error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return "", invalid("cannot read the token in %s: %w", path, err)
	}
	token := strings.TrimSpace(decodeText(content))
	if token == "" || !utf8.ValidString(token) {
		return "", invalid("%s is empty or not text: expected an OpenID Connect token", path)
	}
	return token, nil
}

// key returns the key for a call on this connection.
func (r *role) key(ctx context.Context, conn *connection) (*AccessKey, *Error) {
	current := r.session.Load()
	if !current.isUsable() {
		renewed, err := r.exchange(ctx, conn)
		if err != nil {
			if current != nil && !err.isTransient {
				// The token has worked before. Its issuer may be down, and replace it later.
				err.Reason, err.isTransient = ErrUnavailable, true
			}
			return nil, err
		}
		current = renewed
	}
	current.renewal.Do(func() { r.renewAfter(current.part(renewAt)-time.Since(current.began), current, conn.nodes) })
	return &current.key, nil
}

// noteRefusal drops a session that the cluster has ended early. If the token is refused too, that is final.
func (r *role) noteRefusal() {
	if current := r.session.Load(); current.isUsable() {
		r.session.CompareAndSwap(current, nil)
	}
}

func (r *role) renewAfter(pause time.Duration, current *roleSession, cluster nodes) {
	time.AfterFunc(pause, func() {
		if r.session.Load() != current || !current.isUsable() {
			return
		}
		conn, err := cluster.connect(cluster.addresses[rand.N(len(cluster.addresses))])
		if err == nil {
			defer conn.Close()
			_, err = r.exchange(context.Background(), conn)
		}
		if err != nil {
			cluster.log.Warn("thalweg: the session is still valid, but its renewal failed", "cause", err.Message)
			r.renewAfter(current.part(retryEvery), current, cluster)
		}
	})
}

func (r *role) exchange(ctx context.Context, conn *connection) (*roleSession, *Error) {
	token, err := readToken(r.tokenFile)
	if err != nil {
		return nil, newError(ErrUnauthenticated, false, err.Message)
	}
	ctx, cancel := context.WithTimeout(ctx, defaultCallTimeout)
	defer cancel()
	began := time.Now()
	var trailer metadata.MD
	request := &thalwegv1.AssumeRoleRequest{Role: r.name, Token: token}
	response, failed := thalwegv1.NewSessionServiceClient(conn).AssumeRole(ctx, request, grpc.Trailer(&trailer))
	if failed != nil {
		err = conn.errorOf(failed, trailer)
		err.Message = "cannot exchange the token in " + r.tokenFile + ": " + err.Message
		// The call that needs the session has not been sent.
		err.PerhapsApplied = false
		return nil, err
	}
	key := AccessKey{ID: response.GetAccessKeyId(), Secret: response.GetSecret()}
	made := &roleSession{key: key, began: began, lifetime: durationOf(response.GetLifetimeMs())}
	r.session.Store(made)
	return made, nil
}
