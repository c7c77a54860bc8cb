package install

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/hack/test/freeport"
)

// hostileName is a member name that would execute a script if the page did not escape it.
const hostileName = `<img><script>document.body.remove()</script>`

// browser is a Chromium instance with one tab.
type browser struct {
	t   *testing.T
	tab context.Context
}

func openBrowser(t *testing.T, url string) *browser {
	t.Helper()
	program, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatalf("%v: `make test-artifacts` installs it", err)
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(program), chromedp.WSURLReadTimeout(2*time.Minute),
		chromedp.WindowSize(1100, 800), chromedp.Flag("disable-component-update", true), chromedp.Flag("disable-quic", true),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))
	ctx, end := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(end)
	ctx, end = chromedp.NewContext(ctx)
	t.Cleanup(end)
	if err := chromedp.Do(ctx, chromedp.Navigate(url)); err != nil {
		t.Fatal(err)
	}
	return &browser{t, ctx}
}

// waitForScript waits until a script's result matches a pattern. It never reloads the page.
func (b *browser) waitForScript(script, pattern string) {
	b.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		text, err := chromedp.Run(b.tab, chromedp.Evaluate[string]("String("+script+")"))
		if err == nil && regexp.MustCompile(pattern).MatchString(text) {
			return
		}
		if err != nil || time.Now().After(deadline) {
			b.t.Fatalf("%s is %q, error %v; want %s", script, text, err, pattern)
		}
	}
}

// waitForText waits until the visible text of an element matches a pattern.
func (b *browser) waitForText(selector, pattern string) {
	b.t.Helper()
	b.waitForScript(fmt.Sprintf("document.querySelector(%q)?.innerText", selector), pattern)
}

// planCluster chooses the client addresses of a cluster, and returns a function that starts its members.
func (r *terminal) planCluster(names ...string) (clients []string, start func() []*exec.Cmd) {
	var peers, initial []string
	for _, name := range names {
		clients = append(clients, freeport.On("127.0.0.1"))
		peers = append(peers, "http://"+freeport.On("127.0.0.1"))
		initial = append(initial, name+"="+peers[len(peers)-1])
	}
	return clients, func() (members []*exec.Cmd) {
		for i, name := range names {
			members = append(members, r.serve(fmt.Sprint("metastore --data-dir=", i), "", "ETCD_NAME="+name,
				"ETCD_ELECTION_TIMEOUT=5000", "ETCD_INITIAL_CLUSTER="+strings.Join(initial, ","),
				"ETCD_LISTEN_CLIENT_URLS=http://"+clients[i], "ETCD_ADVERTISE_CLIENT_URLS=http://"+clients[i],
				"ETCD_LISTEN_PEER_URLS="+peers[i], "ETCD_INITIAL_ADVERTISE_PEER_URLS="+peers[i]))
		}
		return members
	}
}

func TestReleaseDashboardWorksInABrowser(t *testing.T) {
	r := openTerminal(t)
	clients, startMembers := r.planCluster("first", "second", hostileName)
	page := freeport.On("127.0.0.1")
	dashboard := r.serve("metastore dashboard --endpoints="+clients[0]+" --listen="+page, "")
	statusOf := func(method, host string) int {
		request, _ := http.NewRequestWithContext(t.Context(), method, "http://"+page+"/", nil)
		request.Host = host
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return 0
		}
		defer response.Body.Close()
		return response.StatusCode
	}
	for deadline := time.Now().Add(time.Minute); statusOf(http.MethodGet, "localhost") != http.StatusOK; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the dashboard does not start")
		}
	}
	if post, foreign := statusOf(http.MethodPost, page), statusOf(http.MethodGet,
		"other.example.org"); post != http.StatusMethodNotAllowed || foreign != http.StatusForbidden {
		t.Errorf("a POST gets %d, and a foreign name %d; want 405 and 403", post, foreign)
	}
	b := openBrowser(t, "http://"+page+"/")
	b.waitForText("h1", "No member is responding")

	members := startMembers()
	b.waitForText("h1", "All members are healthy")
	b.waitForText("#members", `(?s)`+regexp.QuoteMeta(hostileName)+`.*first.*second`)
	b.waitForText("#members", `(?s)\bleader\b.* of 2.0 GiB`)
	b.waitForScript(`document.querySelectorAll("main img, main script").length`, `^0$`)
	// The Content Security Policy allows the style sheet.
	b.waitForScript(`getComputedStyle(document.querySelector("table")).borderCollapse`, "^collapse$")

	client, err := clientv3.New(clientv3.Config{Endpoints: clients[1:2], DialTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	r.useEndpoint(clients[1])
	r.runUntilDone("metastore keyspace get blue || metastore keyspace create blue --quota-bytes=8388608")
	r.runUntilDone("metastore group add")
	b.waitForText("#keyspaces", `(?s)default.*blue.* of 8.0 MiB`)
	b.waitForText("#groups", `(?m)^2\s+(first|second|<img)`)

	writer := r.serve("metastore bench put --quiet --rate=50 --duration=10m --endpoints="+clients[1], "")
	b.waitForText("#keyspaces tbody tr td:nth-child(6)", `^[3-7]\d$`)
	b.waitForText("#members tbody tr:nth-child(3) td:nth-child(5)", `^[3-7]\d$`)
	stop(writer)

	alarm := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE}
	status, err := client.Status(t.Context(), clients[1])
	if err == nil {
		alarm.MemberID = status.Header.MemberId
		_, err = pb.NewMaintenanceClient(client.ActiveConnection()).Alarm(t.Context(), alarm)
	}
	if err != nil {
		t.Fatal(err)
	}
	b.waitForText("#alarms", "NOSPACE in member second")
	r.runUntilDone("metastore ctl alarm disarm")

	stop(members[0]) // the only endpoint that the dashboard was configured with
	b.waitForText("h1", "2 of 3 members are responding")
	b.waitForText("#members", `(?s)first.*not responding`)
	stop(members[2])
	b.waitForText("h1", "The cluster has no leader")
	stop(dashboard)
	b.waitForScript(`document.querySelector("#stale").checkVisibility()`, "true")
	if !dashboard.ProcessState.Success() {
		t.Errorf("after a signal, the dashboard ends with %v", dashboard.ProcessState)
	}
}

// TestReleaseDashboardScreenshot takes the manual's screenshot, which make screenshot saves.
func TestReleaseDashboardScreenshot(t *testing.T) {
	r := openTerminal(t)
	clients, startMembers := r.planCluster("store-0", "store-1", "store-2")
	startMembers()
	r.useEndpoint(clients[0])
	for _, name := range []string{"staging", "team-a"} {
		r.runUntilDone(fmt.Sprintf("metastore keyspace get %s || metastore keyspace create %[1]s --quota-bytes=512Mi", name))
	}
	for _, load := range []string{
		"txn-mixed --prefix=/registry/pods/ --value-size=5Ki --key-space=3000 --rate=150",
		"put --prefix=/registry/events/ --value-size=1Ki --key-space=5000 --rate=60",
		"put --prefix=/registry/leases/ --key-space=300 --rate=30",
	} {
		r.serve("metastore bench "+load+" --quiet --duration=10m --connections=3 --endpoints="+strings.Join(clients, ","), "")
	}
	page := freeport.On("127.0.0.1")
	r.serve("metastore dashboard --endpoints="+clients[0]+" --listen="+page, "")
	r.runUntilDone("curl --silent --fail --noproxy '*' http://" + page)
	b := openBrowser(t, "http://"+page+"/")
	b.waitForText("h1", "All members are healthy")
	b.waitForText("#keyspaces tbody tr td:nth-child(6)", `^[1-9]\d+$`)
	b.waitForText("main", `(?s)Usage.*/registry/pods/.*Load.*/registry/leases/`)
	picture, err := chromedp.Run(b.tab, chromedp.FullScreenshot(100))
	if err == nil {
		err = os.WriteFile(cmp.Or(os.Getenv("DASHBOARD_PICTURE"), filepath.Join(t.TempDir(), "dashboard.png")), picture, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}
