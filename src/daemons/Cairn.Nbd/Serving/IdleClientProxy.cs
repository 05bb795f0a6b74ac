using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Keeps a volume open on behalf of a client of the previous server. An idle virtual machine does not notice a restart of the server until
/// its next request. Until then, its volume must still count as open, and a strict lock must still exclude other writers.
/// </summary>
internal sealed class IdleClientProxy(ExportManager exports, ReconnectRegistry registry, ExportBinding binding, TimeProvider time)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromSeconds(1);

    private readonly TaskCompletionSource _ready = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Completes when the first attempt to open the volume and acquire its lock has ended.</summary>
    public Task Ready => _ready.Task;

    /// <summary>Returns when the client has closed the volume, or cannot use it any more.</summary>
    public async Task RunAsync(CancellationToken stopping)
    {
        while (registry.IsInUse(binding) && !stopping.IsCancellationRequested)
        {
            try
            {
                await HoldAsync(stopping).ConfigureAwait(false);
                break;
            }
            catch (Exception e) when (e is CairnException or ExportException or OperationCanceledException)
            {
                if (e is ExportException or VolumeNotFoundException or VolumeException { Reason: ErrorCode.VolumeInvalidated })
                {
                    break; // The client gets the same error when it reconnects.
                }

                _ready.TrySetResult();
                await Task.Delay(PollInterval, time, stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }

        _ready.TrySetResult();
    }

    private async Task HoldAsync(CancellationToken stopping)
    {
        Export export = await exports.OpenAsync(binding.Name, null, static () => false, binding, stopping).ConfigureAwait(false);
        VolumeClient client = exports.WriterAdmissionPolicy.Register(export.Volume, () => binding.Process.StartTime);
        if (binding.Role == ClientRole.Writer && export.Volume is { Info.HasStrictLock: true, IsShared: false, IsReadOnly: false })
        {
            await exports.WriterAdmissionPolicy.AdmitAsync(client).WaitAsync(stopping)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        _ready.TrySetResult();
        for (Task changed = registry.Changed; registry.IsInUse(binding) && !export.Volume.Lost.IsCompleted; changed = registry.Changed)
        {
            await changed.WaitAsync(PollInterval, time, stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            stopping.ThrowIfCancellationRequested(); // The handle remains registered until the next server replaces it.
        }

        exports.WriterAdmissionPolicy.Unregister(client, disconnectedCleanly: !client.IsDisplaced);
        bool mayReconnect = registry.FindInterrupted(binding.Process, binding.Name) is not null && binding.Process.IsRunning;
        await exports.CloseAsync(export, mayReconnect).ConfigureAwait(false);
    }
}
