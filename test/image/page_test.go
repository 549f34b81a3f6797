package image

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestImagePage skips the commands of docs/image.md: TestImage runs make image, and the
// others need a container runtime.
func TestImagePage(t *testing.T) {
	tier.Scheduled(t, "image")
	t.Parallel()
	page := docspage.Open(t, "docs/image.md")
	page.Leave(t, "TestImage does", "The container image", "make image")
	page.Leave(t, "there is no Docker", "Run it", "docker run", "docker exec")
}

// TestKubeadmImage: with the configuration in docs/kubernetes/kubeadm.md, kubeadm
// computes the name of the image.
func TestKubeadmImage(t *testing.T) {
	tier.Scheduled(t, "image")
	t.Parallel()
	const section = "In place of etcd's pod"
	config := docspage.Open(t, "docs/kubernetes/kubeadm.md", section).File(t, section)
	file := filepath.Join(harness.TempDir(t), "kubeadm.yaml")
	testaid.Must(t, os.WriteFile(file, []byte(config+"kubernetesVersion: "+harness.KubeVersion+"\n"), 0o600))
	images := strings.Fields(run(t, "", harness.Tool(t, "kubeadm"), "config", "images", "list", "--config="+file))
	if want := imageName("v0.1.0"); !slices.Contains(images, want) || !strings.Contains(docspage.Read(t, "docs/image.md"), "`"+want+"`") {
		t.Errorf("kubeadm uses %s, and the image is called %s", images, want)
	}
}
