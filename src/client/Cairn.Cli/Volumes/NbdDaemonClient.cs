using System.Diagnostics;
using Cairn.Cli.Shell;
using Cairn.Hosting.Wire;
using Cairn.Messaging.ControlPlane;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Cli.Volumes;

/// <summary>A client of the <c>cairn-nbd</c> daemon that attaches volumes to this host.</summary>
internal static class NbdDaemonClient
{
    private const string ControlSocket = "/run/cairn/nbd/control";
    private const string Unit = "cairn-nbd.service";

    /// <summary>Sends a request to the daemon.</summary>
    /// <param name="startIfNeeded">Whether to start the daemon through systemd if it is not running.</param>
    public static Task<T> CallAsync<T>(
        Func<HostVolumes.HostVolumesClient, AsyncUnaryCall<T>> call, bool startIfNeeded, CancellationToken cancellationToken) =>
        WithClientAsync(async daemon => await call(daemon), startIfNeeded, cancellationToken);

    /// <inheritdoc cref="CallAsync"/>
    public static async Task<T> WithClientAsync<T>(
        Func<HostVolumes.HostVolumesClient, Task<T>> call, bool startIfNeeded, CancellationToken cancellationToken)
    {
        if (!Environment.IsPrivilegedProcess)
        {
            throw new CliException(
                ErrorCode.FileAccessDenied, "managing attached volumes requires root privileges; run this command as root");
        }

        using GrpcChannel channel = GrpcChannelFactory.CreateLocal(ControlSocket);
        HostVolumes.HostVolumesClient daemon = new(channel);
        try
        {
            return await call(daemon);
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.Unavailable)
        {
            if (!startIfNeeded || !await TryStartDaemonAsync(cancellationToken))
            {
                throw new CliException(
                    ErrorCode.Unavailable,
                    $"cairn-nbd is not running on this host; start it with 'systemctl start {Unit}' or 'cairn-nbd --attach'. "
                    + $"If it fails to start, 'journalctl -u {Unit}' shows the reason and what to do");
            }
        }

        return await call(daemon);
    }

    /// <returns>False if systemd is not running or the unit cannot be started.</returns>
    private static async Task<bool> TryStartDaemonAsync(CancellationToken cancellationToken)
    {
        if (!Directory.Exists("/run/systemd/system"))
        {
            return false;
        }

        using Process systemctl = Process.Start(new ProcessStartInfo("systemctl", ["start", Unit]))!;
        await systemctl.WaitForExitAsync(cancellationToken);
        return systemctl.ExitCode == 0;
    }
}
