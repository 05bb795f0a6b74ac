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

    /// <summary>
    /// Keeps the volume open, and retries after temporary errors. Returns when the client has closed the volume, or
    /// cannot use it any more.
    /// </summary>
    public async Task RunAsync(CancellationToken stopping)
    {
        while (IsNeeded() && !stopping.IsCancellationRequested)
        {
            try
            {
                // This call signals _ready once the volume is open, and returns only when the proxy is no longer
                // needed.
                await KeepVolumeOpenAsync(stopping).ConfigureAwait(false);
                break;
            }
            catch (Exception e) when (e is CairnException or ExportException or OperationCanceledException)
            {
                if (IsPermanent(e))
                {
                    break; // The client gets the same error when it reconnects.
                }

                // New clients wait for _ready, which is also set on failure so that they wait for only one attempt.
                _ready.TrySetResult();
                await Task.Delay(PollInterval, time, stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }

        _ready.TrySetResult();
    }

    private static bool IsPermanent(Exception error) =>
        error is ExportException or VolumeNotFoundException or VolumeException { Reason: ErrorCode.VolumeInvalidated };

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

    /// <summary>
    /// Stands in for an idle client that has not reconnected since this server restarted: opens its volume, reacquires
    /// the lock if it was a writer, and closes the volume when the proxy is no longer needed.
    /// </summary>
    private async Task KeepVolumeOpenAsync(CancellationToken stopping)
    {
        Export export = await ReopenVolumeAsync(stopping).ConfigureAwait(false);
        VolumeClient client = RegisterAsClient(export);
        await ReacquireLockIfWriterAsync(client, stopping).ConfigureAwait(false);

        // If the lock is lost, the client is marked as displaced, so that it cannot write when it returns.
        CancellationToken lockLost = export.Volume.ExclusiveLock.LostToken;
        using CancellationTokenRegistration onLoss = lockLost.Register(() => client.AdvanceRole(ClientRole.Displaced));
        _ready.TrySetResult();

        // If the server stops, this throws, and the volume deliberately stays open for the next server.
        await WaitWhileNeededAsync(export, stopping).ConfigureAwait(false);

        exports.WriterAdmissionPolicy.Unregister(client, disconnectedCleanly: true);
        await exports.CloseAsync(export).ConfigureAwait(false);
    }

    /// <summary>Opens what the client had open. It is local, so it has no authenticated caller.</summary>
    private Task<Export> ReopenVolumeAsync(CancellationToken stopping) =>
        exports.OpenAsync(binding.Name, caller: null, isNewClient: static () => false, resumed: binding, stopping);

    /// <summary>Errors are ignored, because the volume is kept open even if the lock is refused.</summary>
    private async Task ReacquireLockIfWriterAsync(VolumeClient client, CancellationToken stopping)
    {
        bool needsLock = binding.Role == ClientRole.Writer && !client.Volume.IsReadOnly;
        if (needsLock)
        {
            await exports
                .WriterAdmissionPolicy.AdmitAsync(client)
                .WaitAsync(stopping)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>Registers this proxy as a client of the volume, under the idle client's process.</summary>
    private VolumeClient RegisterAsClient(Export export)
    {
        VolumeClient client = exports.WriterAdmissionPolicy.Register(
            export.Volume,
            findStartTime: () => binding.Process.StartTime,
            PeerName.OfProcess(binding.Process.Id)
        );
        client.Record = (registry, binding);
        client.IsProxy = true;
        return client;
    }

    /// <summary>Returns when the client no longer needs the proxy, or the volume's lock is lost.</summary>
    private async Task WaitWhileNeededAsync(Export export, CancellationToken stopping)
    {
        // The task is fetched before each check, so that a change during the check is not missed.
        Task changed = registry.Changed;
        while (IsNeeded() && !export.Volume.Lost.IsCompleted)
        {
            await changed
                .WaitAsync(PollInterval, time, stopping)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            stopping.ThrowIfCancellationRequested(); // The handle remains registered until the next server replaces it.
            changed = registry.Changed;
        }
    }
}
