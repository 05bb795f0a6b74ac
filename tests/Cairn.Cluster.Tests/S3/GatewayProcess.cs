using System.Diagnostics;
using Amazon.Runtime;
using Cairn.Cluster.Tests.Harness;
using Cairn.S3.Tests.Gateway;

namespace Cairn.Cluster.Tests.S3;

/// <summary>A cairn-s3 process that serves HTTP, HTTPS and metrics on consecutive ports.</summary>
internal sealed class GatewayProcess(TestCluster cluster, int port)
    : GatewayEndpoint(cluster.Address, port, cluster.DataDirectory),
        IAsyncDisposable
{
    private Process? _process;

    /// <summary>The most bytes of memory that the gateway has had resident.</summary>
    public long PeakMemory
    {
        get
        {
            _process!.Refresh();
            return _process.PeakWorkingSet64;
        }
    }

    public static async Task<AWSCredentials> CreateUserAsync(TestCluster cluster, string name) =>
        ParseCredentials(await cluster.CairnAsync("s3", "user", "create", name, "--format", "json"));

    public async Task StartAsync()
    {
        WriteCertificate("first");
        string log = Path.Combine(cluster.DataDirectory, "log", $"s3-{Port}.log");
        await File.WriteAllTextAsync(log, "");
        _process = Process.Start(
            "/bin/sh",
            [
                "-c",
                "exec \"$@\" >>\"$0\" 2>&1",
                log,
                CairnExecutable.GetPath("cairn-s3"),
                "--conf",
                cluster.ConfPath,
                .. ListenOptions,
                "--metrics",
                $"{cluster.Address}:{Port + 2}",
                "--domain",
                "s3.test",
            ]
        );
        await ClusterWaits.WaitForLogAsync(log, "serving S3 at https");
    }

    /// <summary>Stops the gateway as systemd does, and returns its exit code.</summary>
    public async Task<int> StopAsync()
    {
        ProcessResult kill = await CairnExecutable.RunAsync("/bin/sh", ["-c", $"kill {_process!.Id}"]);
        kill.EnsureSuccess();
        await _process.WaitForExitAsync().WaitAsync(Hang.Limit);
        return _process.ExitCode;
    }

    /// <summary>Kills the gateway.</summary>
    public async ValueTask DisposeAsync()
    {
        using Process? process = Interlocked.Exchange(ref _process, null);
        if (process is not null)
        {
            process.Kill();
            await process.WaitForExitAsync();
        }
    }
}
