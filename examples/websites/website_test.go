package main

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

const shop = `{apiVersion: web.example.com/v1, kind: Website, metadata: {name: shop, namespace: default}, spec: {servers: 3}}`

func TestWebsiteSurvivesOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t, controllertest.Kinds(websites.Kind()))
		require.NoError(t, websiteController.Register(cp.Manager))
		cp.Start()

		outage := cp.Faults.Inject(controllertest.Fault{Kind: kind.Deployment.Kind(), Err: errors.New("outage")})
		cp.Apply(shop)
		time.Sleep(time.Hour) // virtual time: returns at once
		require.False(t, controllertest.Exists(cp, kind.Deployment, "default", "shop"))

		outage.Stop()
		time.Sleep(10 * time.Minute) // longer than the longest backoff
		cp.Idle()                    // waits until no controller has work left
		require.EqualValues(t, 3, *controllertest.Get(cp, kind.Deployment, "default", "shop").Spec.Replicas)
	})
}
