apiVersion: example.com/v1
kind: Greeting
metadata: {name: hello, namespace: team}
spec: {text: Hello}
