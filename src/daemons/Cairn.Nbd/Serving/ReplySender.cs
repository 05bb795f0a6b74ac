using System.Net.Sockets;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Messaging.DataPlane.Transport;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Sends a connection's replies. Replies created during one iteration of the connection's loop are sent together at its
/// end, on the loop's thread. Other threads send directly, one at a time. Thread-safe.
/// </summary>
/// <remarks>
/// There are two batches, which swap roles: new replies are added to one while the other is being sent. The caller that
/// finds the sender idle starts the sending, which continues until no reply is left.
/// </remarks>
/// <param name="channel">The channel to send on.</param>
/// <param name="loop">The event loop that receives from the channel, or null if it has none.</param>
/// <param name="onCompleted">
/// Called when replies have been sent or dropped, with the number of requests and their share of the budget.
/// </param>
internal sealed class ReplySender(IByteChannel channel, EventLoop? loop, Action<int, long> onCompleted)
    : IDeferredSender,
        ILoopWorkItem
{
    private readonly Lock _lock = new();
    private ReplyBatch _filling = new();
    private ReplyBatch _sending = new();
    private TaskCompletionSource? _idle;
    private bool _isSending;
    private volatile bool _isBroken;

    /// <summary>Queues a reply.</summary>
    /// <param name="add">Writes the reply to the batch. It is called under a lock.</param>
    public void Send<T>(T reply, Action<ReplyBatch, T> add)
    {
        bool wasIdle;
        lock (_lock)
        {
            add(_filling, reply);
            wasIdle = !_isSending;
            _isSending = true;
        }

        if (wasIdle)
        {
            ScheduleSend();
        }
    }

    /// <summary>Whether the client has closed the connection. Some of its data may still be unread.</summary>
    public bool HasClientDisconnected => channel.HasHungUp;

    /// <summary>Aborts the connection. Further replies are dropped, and the client will resend its requests.</summary>
    public void Abort()
    {
        _isBroken = true;
        channel.Abort();
    }

    /// <summary>Completes when all replies have been sent or dropped.</summary>
    public Task WhenIdleAsync()
    {
        lock (_lock)
        {
            if (!_isSending)
            {
                return Task.CompletedTask;
            }

            _idle ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            return _idle.Task;
        }
    }

    bool IDeferredSender.TrySend(bool isDue)
    {
        _ = SendAllAsync();
        return true;
    }

    void ILoopWorkItem.RunOnLoop() => _ = SendAllAsync();

    void IThreadPoolWorkItem.Execute() => _ = SendAllAsync();

    /// <summary>
    /// Defers the send if possible, so that more replies can join the batch. Otherwise sends immediately.
    /// </summary>
    private void ScheduleSend()
    {
        // The OSD's reply may have arrived on another loop than the one that serves this socket.
        if (loop is not null && (EventLoop.RunningContinuation ?? loop).TryDeferSends(this))
        {
            return;
        }

        if (LoopIteration.TryDeferSend(this))
        {
            return;
        }

        _ = SendAllAsync();
    }

    /// <summary>
    /// Sends batches until no reply is left, and releases their budget. Once the connection is broken, the batches are
    /// dropped instead.
    /// </summary>
    private async Task SendAllAsync()
    {
        while (TryTakeBatch())
        {
            try
            {
                if (!_isBroken)
                {
                    await channel.SendAsync(_sending.Segments, CancellationToken.None).ConfigureAwait(false);
                }
            }
            catch (Exception e) when (e is IOException or ObjectDisposedException or SocketException)
            {
                Abort(); // The client has disconnected. The receiving side will also notice.
            }

            int requests = _sending.Requests;
            long bytes = _sending.RequestBytes;
            _sending.Clear();
            onCompleted(requests, bytes);
        }
    }

    /// <summary>
    /// Swaps the two batches: the one that has collected the queued replies is sent next, and the emptied one collects
    /// new replies.
    /// </summary>
    /// <returns>False if nothing is left to send. The sender is then idle.</returns>
    private bool TryTakeBatch()
    {
        TaskCompletionSource? idle;
        lock (_lock)
        {
            if (!_filling.IsEmpty)
            {
                ReplyBatch filled = _filling;
                filled.SealSegment();
                _filling = _sending;
                _sending = filled;
                return true;
            }

            _isSending = false;
            idle = _idle;
            _idle = null;
        }

        idle?.SetResult();
        return false;
    }
}
