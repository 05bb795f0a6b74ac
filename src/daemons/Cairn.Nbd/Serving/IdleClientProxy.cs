using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Keeps a volume open on behalf of a client of the previous server. An idle virtual machine does not notice a restart
/// of the server until its next request. Until then, its volume must still count as open, and it must still own the
/// lock.
/// </summary>
internal sealed class IdleClientProxy(
    ExportManager exports,
    ReconnectRegistry registry,
    ExportBinding binding,
    TimeProvider time
)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(250);

    /// <summary>
    /// How long a client that has noticed the loss of its connection may take to return. QEMU backs off for up to 16 s.
    /// </summary>
    private static readonly TimeSpan ReconnectTimeout = TimeSpan.FromSeconds(18);

    private readonly TaskCompletionSource _ready = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long _lastUsedAt = time.GetTimestamp();

    /// <summary>Completes when the first attempt to open the volume and acquire its lock has ended.</summary>
    public Task Ready => _ready.Task;

    /// <summary>Returns when the client has closed the volume, or cannot use it any more.</summary>
    public async Task RunAsync(CancellationToken stopping)
    {
        while (IsNeeded() && !stopping.IsCancellationRequested)
        {
            try
            {
                await KeepVolumeOpenAsync(stopping).ConfigureAwait(false);
                break;
            }
            catch (Exception e) when (e is CairnException or ExportException or OperationCanceledException)
            {
                if (
                    e
                    is ExportException
                        or VolumeNotFoundException
                        or VolumeException { Reason: ErrorCode.VolumeInvalidated }
                )
                {
                    break; // The client gets the same error when it reconnects.
                }

                _ready.TrySetResult();
                await Task.Delay(PollInterval, time, stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }

        _ready.TrySetResult();
    }

    private bool IsNeeded()
    {
        if (registry.IsInUse(binding))
        {
            _lastUsedAt = time.GetTimestamp();
            return true;
        }

        return time.GetElapsedTime(_lastUsedAt) < ReconnectTimeout
            && binding.Process.IsRunning
            && registry.FindInterrupted(binding.Process, binding.Name) is not null;
    }

    private async Task KeepVolumeOpenAsync(CancellationToken stopping)
    {
        Export export = await exports
            .OpenAsync(binding.Name, null, static () => false, binding, stopping)
            .ConfigureAwait(false);
        VolumeClient client = exports.WriterAdmissionPolicy.Register(
            export.Volume,
            () => binding.Process.StartTime,
            PeerName.OfProcess(binding.Process.Id)
        );
        client.Record = (registry, binding);
        client.IsProxy = true;
        if (binding.Role == ClientRole.Writer && !export.Volume.IsReadOnly)
        {
            await exports
                .WriterAdmissionPolicy.AdmitAsync(client)
                .WaitAsync(stopping)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        using CancellationTokenRegistration watch = export.Volume.ExclusiveLock.LostToken.Register(() =>
            client.AdvanceRole(ClientRole.Displaced)
        );
        _ready.TrySetResult();
        for (Task changed = registry.Changed; IsNeeded() && !export.Volume.Lost.IsCompleted; changed = registry.Changed)
        {
            await changed
                .WaitAsync(PollInterval, time, stopping)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            stopping.ThrowIfCancellationRequested(); // The handle remains registered until the next server replaces it.
        }

        exports.WriterAdmissionPolicy.Unregister(client, disconnectedCleanly: true);
        await exports.CloseAsync(export).ConfigureAwait(false);
    }
}
