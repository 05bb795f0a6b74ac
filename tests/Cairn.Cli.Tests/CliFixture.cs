using System.Diagnostics;
using Cairn.Cli.Shell;
using Cairn.Client.Tests.Fakes;
using Cairn.Common;
using Cairn.Hosting.Certificates;
using Cairn.Messaging.Tests.ControlPlane;
using Cairn.Security;

namespace Cairn.Cli.Tests;

/// <summary>Runs command lines against a fake monitor and fake OSDs.</summary>
internal sealed class CliFixture : IAsyncDisposable
{
    private readonly EntityIdentity _identity;

    public CliFixture()
    {
        using (ClusterCa ca = ClusterCa.Open(Cluster.TlsDirectory))
        {
            ca.Issue(Cluster.TlsDirectory, EntityName.Monitor("a"), TimeProvider.System);
        }

        _identity = EntityIdentity.Load(Cluster.TlsDirectory, EntityName.Monitor("a"));
        Monitor = new FakeMonitor(_identity) { Map = Cluster.Map };
        ConfPath = TempDir.Write(
            "cairn.conf",
            $"[global]\nfsid = {Cluster.Map.Fsid}\nmon_host = {Monitor.Address}\ntls_dir = {Cluster.TlsDirectory}\n"
                + string.Concat(FakeCluster.Timeouts.Select(static option => $"{option.Key} = {option.Value}\n"))
        );
    }

    public TestDirectory TempDir { get; } = new();

    public FakeCluster Cluster { get; } = new();

    public FakeMonitor Monitor { get; }

    public string ConfPath { get; }

    public async Task<(int Code, string Output, string Error)> RunAsync(params string[] args)
    {
        StringWriter output = new();
        StringWriter error = new();
        int code = await CommandLine.RunAsync([.. args, "--conf", ConfPath], output, error);
        return (code, output.ToString(), ErrorOutput.RemoveWaitNotices(error.ToString()));
    }

    /// <summary>Starts the CLI as a separate process, so that a test can send it signals.</summary>
    /// <param name="line">A shell command, in which $0 is the executable and $1 the configuration file.</param>
    public Process Start(string line) =>
        Process.Start(
            new ProcessStartInfo("/bin/sh", ["-c", line, Path.Combine(AppContext.BaseDirectory, "cairn"), ConfPath])
            {
                RedirectStandardInput = true,
                RedirectStandardOutput = true,
            }
        )!;

    public async ValueTask DisposeAsync()
    {
        await Monitor.DisposeAsync();
        _identity.Dispose();
        await Cluster.DisposeAsync();
        TempDir.Dispose();
    }
}
