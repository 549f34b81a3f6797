// Package net has no code. Its packages connect keelson with its clients.
//
//	endpoint         describes URLs and their TLS settings
//	listen           opens sockets, and loads and renews certificates
//	gateway          serves etcd's JSON API
//	lookup, dialing  keep a slow name server out of keelson's timeouts
package net
