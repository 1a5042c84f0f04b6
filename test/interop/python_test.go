package interop

import "testing"

func TestBoto3(t *testing.T) {
	t.Parallel()
	runPythonTests(t, "boto", "python/test_boto3.py")
}

func TestPythonStandardLibrary(t *testing.T) {
	t.Parallel()
	runPythonTests(t, "urllib", "python/test_urllib.py")
}

func runPythonTests(t *testing.T, name, file string) {
	tests := startService(t, name).run(t, "python3", file, "--verbose")
	converse(tests.context(t), t, name)
	tests.wait(t)
	t.Log("\n" + tests.stderr.String())
	drained(t, name+".inbox")
}
