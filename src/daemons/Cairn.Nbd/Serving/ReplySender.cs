using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Messaging.DataPlane.Transport;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Sends a connection's replies. Those made in one iteration of the connection's loop are sent together at its end, by the loop's thread.
/// Other threads send by themselves, one at a time. Thread-safe.
/// </summary>
/// <param name="channel">The channel to send on.</param>
/// <param name="loop">The event loop that receives from the channel, or null if it has none.</param>
/// <param name="answered">
/// Called when replies were sent or dropped, with the number of their requests and their share of the budget.
/// </param>
internal sealed class ReplySender(IByteChannel channel, EventLoop? loop, Action<int, long> answered) : IHeldSends, ITurnWork
{
    private readonly Lock _lock = new();
    private ReplyBatch _filling = new();
    private ReplyBatch _sending = new();
    private TaskCompletionSource? _idle;
    private bool _isSending;
    private volatile bool _isBroken;

    /// <summary>Adds an answer.</summary>
    /// <param name="add">Writes it, under a lock.</param>
    public void Send<T>(T answer, Action<ReplyBatch, T> add)
    {
        bool start;
        lock (_lock)
        {
            add(_filling, answer);
            start = !_isSending;
            _isSending = true;
        }

        if (start && loop?.TryHold(this) != true && !LoopTurn.TryDeferSend(this))
        {
            _ = SendAllAsync();
        }
    }

    /// <summary>The client has ended the connection; some of what it sent may still come.</summary>
    public bool HasClientEnded => channel.HasHungUp;

    /// <summary>Hangs up. What is answered from now on does not leave, and the client will ask again.</summary>
    public void HangUp()
    {
        _isBroken = true;
        channel.Abort();
    }

    /// <summary>Completes when all answers have left, or never will.</summary>
    public Task WhenIdleAsync()
    {
        lock (_lock)
        {
            return _isSending
                ? (_idle ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously)).Task
                : Task.CompletedTask;
        }
    }

    bool IHeldSends.TrySend(bool isDue)
    {
        _ = SendAllAsync();
        return true;
    }

    void ITurnWork.RunInTurn() => _ = SendAllAsync();

    void IThreadPoolWorkItem.Execute() => _ = SendAllAsync();

    private async Task SendAllAsync()
    {
        while (TakeBatch())
        {
            try
            {
                if (!_isBroken)
                {
                    await channel.SendAsync(_sending.Parts, CancellationToken.None).ConfigureAwait(false);
                }
            }
            catch (Exception e) when (e is IOException or ObjectDisposedException or System.Net.Sockets.SocketException)
            {
                HangUp(); // The client is gone. The receiving side will notice that too.
            }

            (int requests, long bytes) = (_sending.Requests, _sending.RequestBytes);
            _sending.Clear();
            answered(requests, bytes);
        }
    }

    /// <returns>False: nothing is left to send.</returns>
    private bool TakeBatch()
    {
        TaskCompletionSource? idle;
        lock (_lock)
        {
            if (!_filling.IsEmpty)
            {
                _filling.Close();
                (_filling, _sending) = (_sending, _filling);
                return true;
            }

            _isSending = false;
            (idle, _idle) = (_idle, null);
        }

        idle?.SetResult();
        return false;
    }
}
