namespace Cairn.Messaging;

/// <summary>
/// A token source that is canceled after a timeout on a <see cref="TimeProvider"/>, or together with a linked token.
/// </summary>
public sealed class TimeoutSource : CancellationTokenSource
{
    private readonly CancellationTokenRegistration _link;

    public TimeoutSource(TimeSpan timeout, TimeProvider time, CancellationToken linked = default)
        : base(Timeout.InfiniteTimeSpan, time)
    {
        _link = linked.UnsafeRegister(static source => ((TimeoutSource)source!).Cancel(), this);
        Restart(timeout);
    }

    /// <summary>Replaces the timeout. Cancellation runs on a timer, never in this call.</summary>
    public void Restart(TimeSpan timeout) => CancelAfter(timeout);

    /// <summary>Stops following the linked token, so that it no longer refers to this source.</summary>
    public void Unlink() => _link.Unregister();

    protected override void Dispose(bool disposing)
    {
        _link.Dispose();
        base.Dispose(disposing);
    }
}
