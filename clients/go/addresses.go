package thalweg

import (
	"cmp"
	"context"
	"hash/maphash"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/resolver"
)

const (
	resolverScheme     = "thalweg"
	failedAddressesMax = 1024
)

// failedAddresses records when this process last left each numeric address because of a failure.
var failedAddresses = struct {
	sync.Mutex
	at map[string]time.Time
}{at: map[string]time.Time{}}

// avoid lets later connections try the other addresses of a name first.
func avoid(address string) {
	failedAddresses.Lock()
	defer failedAddresses.Unlock()
	if len(failedAddresses.at) >= failedAddressesMax {
		clear(failedAddresses.at)
	}
	failedAddresses.at[address] = time.Now()
}

// nameResolver looks `host:port` up once for each connection. One name may stand for all nodes, and gRPC's own resolver
// would always lead to the first.
type nameResolver string

func (nameResolver) Scheme() string { return resolverScheme }

func (name nameResolver) Build(_ resolver.Target, conn resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	host, port, err := net.SplitHostPort(string(name))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		if hosts, err := net.DefaultResolver.LookupHost(ctx, host); err != nil {
			conn.ReportError(err)
		} else {
			// The call reports an address that cannot be used.
			_ = conn.UpdateState(resolver.State{Addresses: inOrder(hosts, port)})
		}
	}()
	return lookup(cancel), nil
}

// inOrder spreads the processes over the addresses, and puts the address that failed last at the end.
func inOrder(hosts []string, port string) []resolver.Address {
	var found []resolver.Address
	for _, host := range hosts {
		found = append(found, resolver.Address{Addr: net.JoinHostPort(host, port)})
	}
	failedAddresses.Lock()
	defer failedAddresses.Unlock()
	slices.SortFunc(found, func(a, b resolver.Address) int {
		return cmp.Or(failedAddresses.at[a.Addr].Compare(failedAddresses.at[b.Addr]),
			cmp.Compare(maphash.String(processSeed, a.Addr), maphash.String(processSeed, b.Addr)))
	})
	return found
}

type lookup context.CancelFunc

func (lookup) ResolveNow(resolver.ResolveNowOptions) {}
func (cancel lookup) Close()                         { cancel() }
