using System.Net;
using Amazon.Runtime;
using Cairn.S3.Hosting;

namespace Cairn.S3.Tests.Gateway;

/// <summary>Runs cairn-s3 in this process.</summary>
internal sealed class InProcessGateway(InProcessCluster cluster, int port, params string[] options)
    : GatewayEndpoint(cluster.Address, port, cluster.DataDirectory),
        IAsyncDisposable
{
    private InProcessService? _service;

    public static async Task<AWSCredentials> CreateUserAsync(InProcessCluster cluster, string name) =>
        ParseCredentials(await cluster.CairnAsync("s3", "user", "create", name, "--format", "json"));

    public async Task StartAsync()
    {
        WriteCertificate("first");
        _service = InProcessService.Start(
            S3CommandLine.Build(),
            ["--conf", cluster.ConfPath, .. ListenOptions, .. options]
        );

        // The port for HTTPS is the last one that the gateway opens.
        await _service.WaitUntilListeningAsync(new IPEndPoint(IPAddress.Parse(cluster.Address), Port + 1));
    }

    /// <summary>Stops the gateway, which leaves its maintenance pass to the others.</summary>
    public ValueTask DisposeAsync() => _service?.DisposeAsync() ?? ValueTask.CompletedTask;
}
