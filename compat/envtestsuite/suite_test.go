package envtestsuite

import (
	"context"
	"crypto/tls"
	"net"
	"net/http/httptest"
	"os"
	"strconv"
	"testing"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	metricsserver "sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/webhook"

	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
)

var keelson managertest.Suite

var (
	testEnv   *envtest.Environment
	k8sClient client.Client
	cancel    context.CancelFunc
)

// testControllers is the manual's recipe. Ginkgo runs once in a process, so TestOutcomes calls it.
func testControllers(t *testing.T) {
	RegisterFailHandler(Fail)
	keelson.RealTime = os.Getenv(scenarioVariable) == "real time"
	keelson.Run(t, func(t *testing.T) { RunSpecs(t, "Controller Suite") })
}

var _ = BeforeSuite(func() {
	testEnv = &envtest.Environment{Scheme: scheme, CRDDirectoryPaths: []string{"testdata/crds"}}
	testEnv.WebhookInstallOptions.Paths = []string{"testdata/webhooks.yaml"}
	metricsserver.DefaultBindAddress = "0"
	Expect(keelson.Attach(testEnv)).To(Succeed())
	cfg, err := testEnv.Start()
	Expect(err).NotTo(HaveOccurred())
	k8sClient, err = client.New(cfg, client.Options{Scheme: scheme})
	Expect(err).NotTo(HaveOccurred())

	install := testEnv.WebhookInstallOptions
	serving := webhook.Options{Host: install.LocalServingHost, Port: install.LocalServingPort, CertDir: install.LocalServingCertDir}
	server := webhook.NewServer(serving)
	if !keelson.RealTime {
		server = keelson.WebhookServer(server)
	}
	manager, err := ctrl.NewManager(cfg, ctrl.Options{Scheme: scheme, WebhookServer: server})
	Expect(err).NotTo(HaveOccurred())
	var ctx context.Context
	ctx, cancel = context.WithCancel(context.Background())
	Expect(setup(ctx, manager)).To(Succeed())
	go func() {
		defer GinkgoRecover()
		Expect(manager.Start(ctx)).To(Succeed())
	}()
	Eventually(func() error {
		address := net.JoinHostPort(install.LocalServingHost, strconv.Itoa(install.LocalServingPort))
		conn, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true})
		if err == nil {
			err = conn.Close()
		}
		return err
	}, time.Minute).Should(Succeed())
})

var _ = AfterSuite(func() {
	cancel()
	Expect(testEnv.Stop()).To(Succeed())
})

var _ = Describe("passing", Ordered, func() {
	get := func(ctx context.Context, obj client.Object) error {
		return k8sClient.Get(ctx, client.ObjectKeyFromObject(obj), obj)
	}
	owner, secret := &corev1.ConfigMap{ObjectMeta: named("owner")}, &corev1.Secret{ObjectMeta: named("owner")}

	It("calls webhooks", func(ctx SpecContext) {
		converted := &pool{ObjectMeta: named("old")}
		Expect(k8sClient.Create(ctx, &oldPool{ObjectMeta: named("old"), Size: 3})).To(Succeed())
		Expect(get(ctx, converted)).To(Succeed())
		Expect(converted.Replicas).To(Equal(3))
		Expect(k8sClient.Create(ctx, &pool{ObjectMeta: named("reserved")})).To(MatchError(ContainSubstring("the name is reserved")))
	})

	It("reconciles", func(ctx SpecContext) {
		Expect(k8sClient.Create(ctx, owner)).To(Succeed())
		Eventually(get).WithArguments(ctx, secret).Should(Succeed())
	})

	It("collects no garbage", func(ctx SpecContext) {
		Expect(k8sClient.Delete(ctx, owner)).To(Succeed())
		Consistently(get, 30*time.Minute, time.Minute).WithArguments(ctx, secret).Should(Succeed())
	})
})

var _ = Describe("broken", func() {
	It("fails", func() { Eventually(func() int { return 1 }, 30*time.Minute, time.Minute).Should(Equal(2)) })
	It("panics", func() { panic("in a spec") })
	It("deadlocks", func() { <-make(chan struct{}) })
	It("listens", func() {
		httptest.NewServer(nil)
		time.Sleep(time.Second)
	})
})
