using System.Diagnostics;
using Cairn.Cli.Shell;
using Cairn.Hosting.Wire;
using Cairn.Messaging.ControlPlane;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Cli.Volumes;

/// <summary>The <c>cairn-nbd</c> that makes volumes disks of this host.</summary>
internal static class HostDaemon
{
    private const string ControlSocket = "/run/cairn/nbd/control";
    private const string Unit = "cairn-nbd.service";

    /// <summary>Sends a request to the daemon.</summary>
    /// <param name="startsIt">If it does not run, systemd is told to start it.</param>
    public static Task<T> AskAsync<T>(
        Func<HostVolumes.HostVolumesClient, AsyncUnaryCall<T>> ask, bool startsIt, CancellationToken cancellationToken) =>
        TalkAsync(async daemon => await ask(daemon), startsIt, cancellationToken);

    /// <inheritdoc cref="AskAsync"/>
    public static async Task<T> TalkAsync<T>(
        Func<HostVolumes.HostVolumesClient, Task<T>> ask, bool startsIt, CancellationToken cancellationToken)
    {
        if (!Environment.IsPrivilegedProcess)
        {
            throw new CliException(ErrorCode.FileAccessDenied, "the disks of this host are root's matter: run this as root");
        }

        using GrpcChannel channel = GrpcChannels.CreateLocal(ControlSocket);
        HostVolumes.HostVolumesClient daemon = new(channel);
        try
        {
            return await ask(daemon);
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.Unavailable)
        {
            if (!startsIt || !await TryStartAsync(cancellationToken))
            {
                throw new CliException(
                    ErrorCode.Unavailable,
                    $"no cairn-nbd attaches volumes to this host: 'systemctl start {Unit}' or 'cairn-nbd --attach' starts one");
            }
        }

        return await ask(daemon);
    }

    /// <returns>False: there is no systemd here, or no such unit.</returns>
    private static async Task<bool> TryStartAsync(CancellationToken cancellationToken)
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
