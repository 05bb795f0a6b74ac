using System.Net.Sockets;
using Cairn.Maps.Wire;
using Cairn.Messaging;
using Cairn.Nbd.Serving;

namespace Cairn.Nbd.Devices;

/// <summary>
/// What a server must obtain as root to manage this host's devices: the host-wide lock, the control socket and the
/// host's ID. The files stay with root, so an unprivileged server cannot replace them.
/// </summary>
internal sealed class HostClaim : IDisposable
{
    /// <summary>The file that identifies this host. All its parent directories belong to root.</summary>
    private const string HostIdPath = "/var/lib/cairn-nbd/host-id";

    private const UnixFileMode OwnerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite;

    private static readonly TimeSpan LockTimeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(100);

    private readonly FileStream _lock;

    private HostClaim(FileStream processLock)
    {
        _lock = processLock;

        // An earlier release has left this file readable, which would let any user take the lock.
        File.SetUnixFileMode(processLock.SafeFileHandle, OwnerOnly);
        Guest = EndpointId.IdentifyDevices(HostIdPath);

        // The lock shows that the previous server has exited.
        File.Delete(RunDirectory.ControlSocketPath);
        ControlSocket = ListenerSocketFactory.ListenUnix(RunDirectory.ControlSocketPath, SocketType.Stream, OwnerOnly);
    }

    /// <summary>The guest that stands for this host's block devices.</summary>
    public GuestId Guest { get; }

    /// <summary>The listening socket for <see cref="HostVolumesService"/>, to which only root can connect.</summary>
    public Socket ControlSocket { get; }

    public DeviceMarkers Markers { get; } = new(RunDirectory.Path);

    /// <exception cref="IOException">
    /// Another process is already attaching volumes, or a directory is not writable.
    /// </exception>
    public static async Task<HostClaim> AcquireAsync(TimeProvider time, CancellationToken cancellationToken)
    {
        RunDirectory.Create();
        FileStream processLock = await AcquireHostLockAsync(time, cancellationToken).ConfigureAwait(false);
        return new HostClaim(processLock);
    }

    public void Dispose()
    {
        ControlSocket.Dispose();
        _lock.Dispose();
    }

    /// <summary>
    /// Acquires the host-wide lock, because two processes would take over each other's volumes. It waits for a while,
    /// since a process that was just killed may not have exited yet.
    /// </summary>
    private static async Task<FileStream> AcquireHostLockAsync(TimeProvider time, CancellationToken cancellationToken)
    {
        FileStreamOptions options = new()
        {
            Mode = FileMode.OpenOrCreate,
            Access = FileAccess.ReadWrite,
            Share = FileShare.None,
            UnixCreateMode = OwnerOnly,
        };
        using TimeoutSource timeout = new(LockTimeout, time, cancellationToken);
        while (true)
        {
            try
            {
                return new FileStream(RunDirectory.LockPath, options);
            }
            catch (IOException e) when (timeout.IsCancellationRequested)
            {
                throw new IOException(
                    $"another cairn-nbd process is already managing attached volumes on this host: {e.Message}",
                    e
                );
            }
            catch (IOException)
            {
                await Task.Delay(PollInterval, time, timeout.Token)
                    .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
    }
}
