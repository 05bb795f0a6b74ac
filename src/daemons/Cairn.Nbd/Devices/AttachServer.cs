using Cairn.Daemons;
using Cairn.Nbd.Devices.Freezing;
using Cairn.Nbd.Serving;
using Cairn.Volumes;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Server.Kestrel.Transport.Sockets;
using Microsoft.Extensions.DependencyInjection;

namespace Cairn.Nbd.Devices;

/// <summary>
/// Attaches volumes as block devices of this host. It accepts requests whether or not the cluster is reachable. Only
/// one process per host does this.
/// </summary>
internal sealed class AttachServer : IAsyncDisposable
{
    private readonly WebApplication _control;
    private readonly DeviceManager _devices;

    private AttachServer(WebApplication control, DeviceManager devices)
    {
        _control = control;
        _devices = devices;
    }

    /// <summary>
    /// Takes over this host's devices from the previous process, and starts accepting requests to attach and detach
    /// volumes.
    /// </summary>
    /// <param name="cluster">Completes once the cluster is connected.</param>
    public static async Task<AttachServer> StartAsync(
        DaemonHost daemon,
        HostClaim claim,
        DeviceHost host,
        Task<DeviceVolumeProvider> cluster,
        RequestBudget budget
    )
    {
        DeviceContext deviceContext = new(host.Driver, budget, daemon.Time, daemon.Logger, daemon.Stopping);
        DeviceManager devices = new(deviceContext, host.Links, claim.Markers, cluster);
        devices.Start();

        WebApplication control = BuildControlServer(claim, devices, host.Freezer, daemon.Time);
        await control.StartAsync(daemon.Stopping).ConfigureAwait(false);
        return new AttachServer(control, devices);
    }

    /// <inheritdoc cref="DeviceManager.WhenStoppedAsync"/>
    public Task WhenStoppedAsync() => _devices.WhenStoppedAsync();

    /// <inheritdoc cref="DeviceManager.WhenResumedAsync"/>
    public Task WhenResumedAsync(VolumeInfo volume) => _devices.WhenResumedAsync(volume);

    public ValueTask DisposeAsync() => _control.DisposeAsync();

    /// <summary>Builds the server for <see cref="HostVolumesService"/>, on the socket of the claim.</summary>
    private static WebApplication BuildControlServer(
        HostClaim claim,
        DeviceManager devices,
        IFreezer freezer,
        TimeProvider time
    )
    {
        WebApplicationBuilder builder = ServerBuilder.CreateLocalGrpc(RunDirectory.ControlSocketPath, time);
        builder.Services.Configure<SocketTransportOptions>(transport =>
            transport.CreateBoundListenSocket = _ => claim.ControlSocket
        );
        builder.Services.AddSingleton(devices);
        builder.Services.AddSingleton(freezer);
        WebApplication control = builder.Build();
        control.MapGrpcService<HostVolumesService>();
        return control;
    }
}
