using System.Threading.Tasks.Sources;

namespace Cairn.Messaging.DataPlane.Loops;

/// <summary>
/// The awaitable on which a caller waits for a socket to become readable or writable. A channel reuses one per
/// direction, because at most one caller waits on each.
/// </summary>
internal sealed class SocketWaiter : IValueTaskSource<int>
{
    private ManualResetValueTaskSourceCore<int> _source;
    private bool _isWaiting;

    /// <summary>
    /// Whether the caller continues on the thread pool rather than on the thread that completes the wait.
    /// </summary>
    public bool ContinuesOnThreadPool
    {
        get => _source.RunContinuationsAsynchronously;
        set => _source.RunContinuationsAsynchronously = value;
    }

    public ValueTask<int> Task => new(this, _source.Version);

    public void Reset() => _source.Reset();

    /// <summary>
    /// Records that a caller is waiting. The channel's lock must be held, as for <see cref="TryClearWaiting"/>.
    /// </summary>
    public void MarkWaiting() => _isWaiting = true;

    public bool IsWaiting => _isWaiting;

    /// <summary>Clears the waiting flag.</summary>
    /// <returns>Whether a caller was waiting, in which case it must be completed.</returns>
    public bool TryClearWaiting()
    {
        bool wasWaiting = _isWaiting;
        _isWaiting = false;
        return wasWaiting;
    }

    public void Complete(int result) => _source.SetResult(result);

    public void Fail(Exception error) => _source.SetException(error);

    int IValueTaskSource<int>.GetResult(short token) => _source.GetResult(token);

    ValueTaskSourceStatus IValueTaskSource<int>.GetStatus(short token) => _source.GetStatus(token);

    void IValueTaskSource<int>.OnCompleted(
        Action<object?> continuation,
        object? state,
        short token,
        ValueTaskSourceOnCompletedFlags flags
    ) => _source.OnCompleted(continuation, state, token, flags);
}
