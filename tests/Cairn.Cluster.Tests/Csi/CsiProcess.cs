using System.Diagnostics;
using Cairn.Cluster.Tests.Harness;
using Cairn.Cluster.Tests.Volumes;
using Cairn.Messaging.ControlPlane;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Cluster.Tests.Csi;

/// <summary>A <c>cairn-csi</c> process that can be killed and started again.</summary>
/// <param name="wrapper">The command that runs the executable, or nothing.</param>
public sealed class CsiProcess(string socket, string[] wrapper, params string[] arguments) : IAsyncDisposable
{
    private Process? _process;
    private GrpcChannel? _channel;

    public ChannelBase Channel => _channel!;

    public static async Task<RpcException> AssertFailsAsync<T>(StatusCode expected, AsyncUnaryCall<T> call)
    {
        RpcException error = await Assert.ThrowsAsync<RpcException>(() => call.ResponseAsync);
        Assert.True(error.StatusCode == expected, $"expected {expected}: {error.Status}");
        return error;
    }

    public async Task RestartAsync(params string[] more)
    {
        await DisposeAsync();
        File.Delete(socket);
        string[] command =
        [
            .. wrapper,
            CairnExecutable.GetPath("cairn-csi"),
            .. arguments,
            "--socket",
            socket,
            .. more,
        ];
        _process = VolumeCluster.Start("sh", ["-c", "exec \"$@\" 2>>\"$0.log\"", socket, .. command]);
        await VolumeCluster.WaitForSocketAsync(socket);
        _channel = GrpcChannelFactory.CreateLocal(socket);
    }

    public async ValueTask DisposeAsync()
    {
        if (_process is not null)
        {
            _process.Kill();
            await _process.WaitForExitAsync();
            _process.Dispose();
        }

        _channel?.Dispose();
        _process = null;
        _channel = null;
    }
}
