using System.Runtime.CompilerServices;
using System.Runtime.ExceptionServices;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.DataPlane.Handshake;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Messaging.DataPlane.Transport;
using Cairn.Security;

namespace Cairn.Messaging.DataPlane;

/// <summary>
/// An authenticated connection that carries frames. Any thread may send. Frames are queued, and one thread at a time
/// sends the entire queue in as few system calls as possible. An event loop receives frames and calls the handler.
/// Frames arrive in the order in which they were sent, or the connection is closed.
/// </summary>
/// <remarks>
/// The thread that sets <see cref="_isSending"/> becomes the sender. It swaps the queue for an empty list, sends that
/// batch without holding the lock, and repeats until the queue is empty. When the connection closes, the receive loop
/// waits for the sender to stop, releases the frames that are left, and notifies the handler.
/// </remarks>
public sealed class DataConnection : IDataConnection, IFrameSink, ILoopWorkItem
{
    private const int FrameOverheadBytes = 256;

    /// <summary>
    /// If more than this is queued, the thread pool sends it, because the sender blocks while the kernel copies the
    /// data and an event loop has other work to do. Sending a few 64 KiB payloads inline is faster than waking a
    /// thread, and saves 8 to 10% of the CPU time of such a write.
    /// </summary>
    private const int MaxInlineSendBytes = 512 << 10;

    /// <summary>The number of frames handled in a row before the work they generated is run.</summary>
    private const int FramesPerIteration = 64;

    /// <summary>
    /// The age that a secure connection must reach before it is replaced by one in crc mode. If the peer has not
    /// received the newest map yet, the replacement is secure again, so the downgrade is not retried immediately.
    /// </summary>
    private const int DowngradeDelayMs = 3000;

    /// <summary>
    /// How long a connection that exceeds a limit stays open without being read. If it were closed at once, its client
    /// would immediately connect and send the same again.
    /// </summary>
    public static readonly TimeSpan RefusalDelay = TimeSpan.FromSeconds(5);

    private readonly IByteChannel _channel;
    private readonly FrameReader _reader;
    private readonly FrameWriter _writer;
    private readonly DataPlaneOptions _options;
    private readonly bool _pausesForSlowReader;
    private readonly long _maxQueuedBytes;
    private readonly long _startTimestamp;
    private readonly CancellationTokenSource _closing = new();
    private readonly Lock _lock = new();
    private readonly TaskCompletionSource _closed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private IFrameHandler _handler = null!;
    private List<QueuedFrame> _queue = [];

    /// <summary>The frames that the sender has taken from the queue.</summary>
    private List<QueuedFrame> _batch = [];
    private long _queuedBytes;
    private long _lastReceiveTimestamp;

    /// <summary>Completed when the send queue is short enough for a paused receive loop to continue.</summary>
    private TaskCompletionSource? _drained;

    /// <summary>Completed when the sender stops. It is created only if the closing connection waits for that.</summary>
    private TaskCompletionSource? _sendingCompleted;
    private bool _isSending;
    private bool _isClosed;
    private Exception? _closeReason;

    /// <summary>The chunk that the reader was waiting for at the last <see cref="CloseIfStalled"/>.</summary>
    private long _lastPendingChunk;

    internal DataConnection(HandshakeResult handshake, DataPlaneOptions options, HostPort remote, bool isAccepted)
    {
        _channel = handshake.Channel;
        _reader = handshake.Reader;
        _writer = new FrameWriter(_channel);
        _options = options;
        _startTimestamp = handshake.StartTimestamp;
        Credential = handshake.Peer;
        Remote = remote;

        // Only clients are paused. Two OSDs that both stopped reading would deadlock.
        _pausesForSlowReader = isAccepted && !Peer.IsOsd;

        // A client limits its own in-flight data. Closing its connection would only make it resend everything.
        _maxQueuedBytes = options.Identity.Name.IsOsd ? options.HardMaxSendQueueBytes : long.MaxValue;
    }

    /// <summary>The peer's name, as authenticated by its certificate.</summary>
    public EntityName Peer => Credential.User ?? Credential.Name;

    /// <inheritdoc/>
    public Credential Credential { get; }

    public HostPort Remote { get; }

    string IFrameSink.Host => Remote.Host;

    /// <inheritdoc/>
    public bool SupportsSendFile => _channel.SupportsSendFile;

    /// <summary>The number of bytes waiting to be sent.</summary>
    public long QueuedBytes => Interlocked.Read(ref _queuedBytes);

    public bool IsClosed => Volatile.Read(ref _isClosed);

    public DataPlaneMode Mode => _channel is TlsChannel ? DataPlaneMode.Secure : DataPlaneMode.Crc;

    /// <summary>
    /// Whether the cluster has changed to another mode, so that the initiator should replace the connection.
    /// </summary>
    public bool HasOutdatedMode
    {
        get
        {
            DataPlaneMode? clusterMode = _options.ClusterMode;
            if (clusterMode is null || clusterMode == Mode)
            {
                return false;
            }

            return clusterMode == DataPlaneMode.Secure || ConnectedMs > DowngradeDelayMs;
        }
    }

    /// <summary>The error that closed the connection, or null if it is open or was closed cleanly.</summary>
    internal Exception? CloseReason => _closeReason;

    /// <summary>The age of the connection.</summary>
    private long ConnectedMs => (long)_options.Time.GetElapsedTime(_startTimestamp).TotalMilliseconds;

    /// <summary>The timestamp of the latest frame that was received, or else of the handshake.</summary>
    internal long LastActiveTimestamp => Math.Max(_startTimestamp, Volatile.Read(ref _lastReceiveTimestamp));

    /// <summary>Arbitrary state that the owner associates with the connection.</summary>
    public object? Tag { get; set; }

    /// <summary>Completes when sending and receiving have stopped and the handler has been notified.</summary>
    public Task Closed => _closed.Task;

    /// <inheritdoc/>
    /// <remarks>
    /// Inside an event loop iteration, the frame is sent at the end of the iteration. Otherwise it is sent before this
    /// method returns, unless another thread is sending or a lot of data is queued.
    /// </remarks>
    public bool Send(Frame frame, IDisposable? release = null) => Send(frame, release, isDeferred: false);

    /// <summary>Queues a frame without sending it. It is sent with the next frame or by <see cref="Flush"/>.</summary>
    public bool Enqueue(Frame frame, IDisposable? release = null) => Send(frame, release, isDeferred: true);

    /// <summary>Sends any queued frames.</summary>
    public void Flush()
    {
        lock (_lock)
        {
            if (_isClosed || _isSending || _queue.Count == 0)
            {
                return;
            }

            _isSending = true;
        }

        StartSending();
    }

    /// <summary>
    /// Queues a frame, and starts sending unless the frame is deferred or another thread is already sending.
    /// </summary>
    /// <returns>False if the connection is closed, in which case the frame has been released.</returns>
    private bool Send(Frame frame, IDisposable? release, bool isDeferred)
    {
        int bytes = frame.PayloadLength + FrameOverheadBytes;
        QueuedFrame queued = new(frame, release, bytes);
        bool isQueued = TryAddToQueue(queued, isDeferred, out bool becameSender, out long queuedBytes);
        if (!isQueued)
        {
            release?.Dispose();
            return false;
        }

        // Only one thread sends at a time. If none was sending, queuing an undeferred frame gave this one that role.
        if (becameSender)
        {
            StartSending();
        }

        // The frame has been queued, so the result is true even if the connection is closed here.
        if (queuedBytes > _maxQueuedBytes)
        {
            Close(new IOException($"{Peer} is not reading from the connection: {queuedBytes} bytes are queued for it"));
        }

        return true;
    }

    /// <summary>Adds a frame to the send queue, or returns false if the connection is closed.</summary>
    /// <param name="queued">The frame.</param>
    /// <param name="isDeferred">Whether the frame waits for a later send or flush.</param>
    /// <param name="becameSender">Whether the caller must start sending, because no other thread is.</param>
    /// <param name="queuedBytes">The size of the queue, including this frame.</param>
    private bool TryAddToQueue(QueuedFrame queued, bool isDeferred, out bool becameSender, out long queuedBytes)
    {
        becameSender = false;
        queuedBytes = 0;
        lock (_lock)
        {
            if (_isClosed)
            {
                return false;
            }

            if (!_isSending && !isDeferred)
            {
                _isSending = true;
                becameSender = true;
            }

            _queue.Add(queued);
            queuedBytes = Interlocked.Add(ref _queuedBytes, queued.Bytes);
            return true;
        }
    }

    /// <summary>
    /// Closes the connection immediately and drops queued frames. To wait for the shutdown to finish, use
    /// <see cref="Closed"/>.
    /// </summary>
    public void Close(Exception? closeReason = null)
    {
        lock (_lock)
        {
            if (_isClosed)
            {
                return;
            }

            Volatile.Write(ref _isClosed, true);
            _closeReason = closeReason;
        }

        // The caller may hold locks, so cancellation callbacks must not run on its thread.
        _ = _closing.CancelAsync();
        _channel.Abort();
    }

    /// <summary>
    /// Closes the connection if the peer has stalled in the middle of a payload, that is, if no progress was made since
    /// the previous call while the payload occupies part of the budget.
    /// </summary>
    internal void CloseIfStalled()
    {
        long pending = _reader.PendingChunk;
        if (pending != 0 && pending == _lastPendingChunk)
        {
            Close(new IOException($"{Peer} stalled in the middle of a frame"));
        }

        _lastPendingChunk = pending;
    }

    void ILoopWorkItem.RunOnLoop()
    {
        if (QueuedBytes > MaxInlineSendBytes)
        {
            ThreadPool.UnsafeQueueUserWorkItem(this, preferLocal: false);
        }
        else
        {
            _ = DrainSendQueueAsync();
        }
    }

    void IThreadPoolWorkItem.Execute() => _ = DrainSendQueueAsync();

    /// <summary>Moves receiving to another event loop.</summary>
    public void MoveToEventLoop(EventLoop loop) => _channel.MoveToEventLoop(loop);

    internal void Start(IFrameHandler handler)
    {
        _handler = handler;
        _channel.MarkEstablished();
        using AsyncFlowControl flow = ExecutionContext.SuppressFlow();
        _ = Task.Run(RunAsync);
    }

    /// <summary>Receives until the connection closes, and then releases its resources.</summary>
    private async Task RunAsync()
    {
        await ReceiveLoopAsync().ConfigureAwait(false);
        await WaitForSendCompletionAsync().ConfigureAwait(false);
        DropQueuedFrames();
        _reader.Dispose();
        _channel.Dispose();

        try
        {
            _handler.OnClosed(this, _closeReason);
        }
        finally
        {
            _closed.SetResult();
        }
    }

    /// <summary>Handles frames until the stream ends or fails, and then closes the connection.</summary>
    private async Task ReceiveLoopAsync()
    {
        try
        {
            bool isOpen = true;
            while (isOpen)
            {
                isOpen = await ReceiveBatchAsync().ConfigureAwait(false);
            }

            Close();
        }
        catch (InvariantException bug)
        {
            // A violated invariant in a handler is a bug and must crash the daemon, so rethrow it where nothing can
            // catch it.
            ThreadPool.UnsafeQueueUserWorkItem(static e => ExceptionDispatchInfo.Throw(e), bug, preferLocal: false);
        }
        catch (FrameFormatException e) when (e.IsOverLimit)
        {
            Task delay = Task.Delay(RefusalDelay, _options.Time, _closing.Token);
            await delay.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            Close(e);
        }
        catch (Exception e)
        {
            Close(e);
        }
    }

    /// <summary>Waits for a frame and handles it along with any frames that arrived with it.</summary>
    /// <returns>False at the end of the stream, or if the connection has been closed.</returns>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<bool> ReceiveBatchAsync()
    {
        (Frame Frame, PooledBuffer Payload)? received = await _reader.ReadAsync(_closing.Token).ConfigureAwait(false);
        if (received is null)
        {
            return false;
        }

        Volatile.Write(ref _lastReceiveTimestamp, _options.Time.GetTimestamp());
        bool isOpen = HandleBatch(received.Value.Frame, received.Value.Payload);
        if (!isOpen)
        {
            return false;
        }

        // A client that does not read its replies gets no more requests handled until it catches up.
        if (HasReplyBacklog)
        {
            await WaitForDrainAsync().ConfigureAwait(false);
        }

        return true;
    }

    /// <summary>
    /// Whether replies to this peer have backed up. If so, its requests are not read until it has consumed some of
    /// them.
    /// </summary>
    private bool HasReplyBacklog => _pausesForSlowReader && QueuedBytes > _options.MaxSendQueueBytes;

    /// <summary>The size to which the send queue must shrink before a paused receive loop continues.</summary>
    private long ResumeThresholdBytes => _options.MaxSendQueueBytes / 2;

    /// <summary>
    /// Handles a frame, and the frames that are already buffered after it, in one loop iteration. The work and the
    /// sends that they cause run together when the iteration ends.
    /// </summary>
    /// <returns>False if the connection has been closed.</returns>
    private bool HandleBatch(Frame frame, PooledBuffer payload)
    {
        LoopIteration.Begin();
        try
        {
            if (!TryHandleFrame(frame, payload))
            {
                return false;
            }

            return TryHandleBufferedFrames(maxFrames: FramesPerIteration - 1);
        }
        finally
        {
            LoopIteration.End();
        }
    }

    /// <summary>
    /// Handles frames that have already arrived. Their number is limited so that the work that they defer is not
    /// delayed, and so that replies cannot pile up.
    /// </summary>
    /// <returns>False if the connection has been closed.</returns>
    private bool TryHandleBufferedFrames(int maxFrames)
    {
        for (int handled = 0; handled < maxFrames && !HasReplyBacklog; handled++)
        {
            if (!_reader.TryReadBuffered(out Frame? frame, out PooledBuffer? payload))
            {
                break;
            }

            if (!TryHandleFrame(frame, payload))
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>Passes a frame to the handler, or drops it and returns false if the connection is closed.</summary>
    private bool TryHandleFrame(Frame frame, PooledBuffer payload)
    {
        if (IsClosed)
        {
            // The owner closed the connection while handling an earlier frame from this buffer.
            payload.Dispose();
            return false;
        }

        if (frame is HandshakeFrame)
        {
            payload.Dispose(); // The payload is empty but holds a share of the budget.
            throw new FrameFormatException("unexpected handshake frame after the handshake");
        }

        _handler.OnFrame(this, frame, payload);
        return true;
    }

    private void StartSending()
    {
        if (!LoopIteration.TryDeferSend(this))
        {
            ((ILoopWorkItem)this).RunOnLoop();
        }
    }

    /// <summary>
    /// Sends until the queue is empty. Only the thread that set <see cref="_isSending"/> may call this.
    /// </summary>
    private async Task DrainSendQueueAsync()
    {
        try
        {
            while (TryTakeBatch())
            {
                await SendBatchAsync().ConfigureAwait(false);
            }
        }
        catch (Exception e)
        {
            Close(e);

            // The connection is closed now, so this takes no frames. It only records that the sender has stopped.
            TryTakeBatch();
        }
    }

    /// <summary>Moves the queued frames to <see cref="_batch"/>, or else records that the sender has stopped.</summary>
    /// <returns>False if the queue is empty or the connection is closed. The next frame restarts sending.</returns>
    private bool TryTakeBatch()
    {
        TaskCompletionSource? sendingCompleted;
        lock (_lock)
        {
            if (!_isClosed && _queue.Count > 0)
            {
                List<QueuedFrame> emptyList = _batch;
                _batch = _queue;
                _queue = emptyList;
                return true;
            }

            _isSending = false;
            sendingCompleted = _sendingCompleted;
        }

        sendingCompleted?.TrySetResult();
        return false;
    }

    /// <summary>Completes when no thread is sending. Call it after closing the connection.</summary>
    private Task WaitForSendCompletionAsync()
    {
        lock (_lock)
        {
            if (!_isSending)
            {
                return Task.CompletedTask;
            }

            _sendingCompleted ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            return _sendingCompleted.Task;
        }
    }

    /// <summary>
    /// Writes the frames of <see cref="_batch"/> to the channel, and releases them even if that fails.
    /// </summary>
    private async ValueTask SendBatchAsync()
    {
        _writer.BeginBatch();
        try
        {
            foreach (QueuedFrame queued in _batch)
            {
                // The writer keeps a frame that it cannot add synchronously, and the second call finishes adding it.
                bool isAdded = _writer.TryAdd(queued.Frame);
                if (!isAdded)
                {
                    await _writer.AddLargeFrameAsync(_closing.Token).ConfigureAwait(false);
                }
            }

            await _writer.FlushAsync(_closing.Token).ConfigureAwait(false);

            long payloadBytes = _writer.GetAndResetPayloadBytes();
            long copiedBytes = _writer.GetAndResetCopiedBytes();
            DataPlaneCounters.RecordFramesSent(_batch.Count, payloadBytes, copiedBytes);
        }
        finally
        {
            _writer.EndBatch();
            ReleaseFrames(_batch);
        }
    }

    /// <summary>Releases frames that were sent or dropped, and empties their list.</summary>
    private void ReleaseFrames(List<QueuedFrame> frames)
    {
        long releasedBytes = 0;
        foreach (QueuedFrame queued in frames)
        {
            releasedBytes += queued.Bytes;
            queued.Release?.Dispose();
        }

        frames.Clear();

        long queuedBytes = Interlocked.Add(ref _queuedBytes, -releasedBytes);
        if (queuedBytes <= ResumeThresholdBytes)
        {
            ResumeReceiving();
        }
    }

    private void DropQueuedFrames()
    {
        lock (_lock)
        {
            ReleaseFrames(_queue);
            ReleaseFrames(_batch);
        }

        ResumeReceiving();
    }

    /// <summary>Wakes the receive loop if it is in <see cref="WaitForDrainAsync"/>.</summary>
    private void ResumeReceiving()
    {
        TaskCompletionSource? drained = Interlocked.Exchange(ref _drained, null);
        drained?.TrySetResult();
    }

    /// <summary>Pauses the receive loop until the peer has read enough of its replies.</summary>
    private async ValueTask WaitForDrainAsync()
    {
        TaskCompletionSource drained = new(TaskCreationOptions.RunContinuationsAsynchronously);
        Volatile.Write(ref _drained, drained);

        // The sender may have drained the queue before it could see the waiter, so the queue is checked again.
        if (QueuedBytes > ResumeThresholdBytes && !IsClosed)
        {
            await drained.Task.WaitAsync(_closing.Token).ConfigureAwait(false);
        }
    }

    private readonly record struct QueuedFrame(Frame Frame, IDisposable? Release, int Bytes);
}
