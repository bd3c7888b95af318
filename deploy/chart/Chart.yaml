apiVersion: v2
name: chainfire
description: A strongly consistent, replicated key-value store that serves etcd's API
version: 0.8.0
appVersion: 0.8.0
