//go:build !unix

package process

// CrashWithSignal does nothing: this system has no signals.
func CrashWithSignal() {}
