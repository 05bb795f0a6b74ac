using Cairn.Client;
using Cairn.Objects.Operations;

namespace Cairn.Volumes.Writing;

/// <summary>
/// Handles operations on a volume that the cluster has refused. The user of a disk can't cope with "no space left", so the operation waits
/// and is retried, and the volume reports what it is waiting for.
/// </summary>
internal sealed class Patience(TimeProvider time)
{
    private static readonly TimeSpan s_retry = TimeSpan.FromMilliseconds(500);

    private readonly CancellationTokenSource _closing = new();
    private int _waiting;
    private string? _reason;

    /// <summary>What operations wait for now; null: nothing.</summary>
    public string? Reason => Volatile.Read(ref _waiting) > 0 ? Volatile.Read(ref _reason) : null;

    /// <summary>
    /// Whether a retry can help. It can't if another process writes the volume, if access was withdrawn, or if data is lost.
    /// </summary>
    /// <remarks>
    /// When a PG reports an unknown outcome, it guarantees that the first attempt won't be applied later. If only the client library gave
    /// up, that attempt may still be applied, and overwrite newer data.
    /// </remarks>
    public static bool IsWorthWhile(CairnException refusal) =>
        refusal.Status is CairnStatus.NoSpace or CairnStatus.QuotaExceeded or CairnStatus.Unreachable
        || (refusal.Status is CairnStatus.OutcomeUnknown && refusal.InnerException is null);

    /// <summary>Returns when it is time to try again.</summary>
    /// <exception cref="OperationCanceledException">The volume was closed.</exception>
    public async Task WaitAsync(CairnException refusal)
    {
        if (refusal.Status == CairnStatus.OutcomeUnknown)
        {
            return;
        }

        Volatile.Write(ref _reason, refusal.Message);
        Interlocked.Increment(ref _waiting);
        try
        {
            await Task.Delay(s_retry, time, _closing.Token).ConfigureAwait(false);
        }
        finally
        {
            Interlocked.Decrement(ref _waiting);
        }
    }

    public void End() => _closing.Cancel();
}
