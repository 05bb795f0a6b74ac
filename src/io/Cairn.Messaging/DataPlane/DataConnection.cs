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
    /// A peer that has not received the newest map yet makes a connection secure again, so that is not retried at once.
    /// </summary>
    private const int DowngradeDelayMs = 3000;

    private readonly IByteChannel _channel;
    private readonly FrameReader _reader;
    private readonly FrameWriter _writer;
    private readonly DataPlaneOptions _options;
    private readonly bool _pausesForSlowReader;
    private readonly long _maxQueuedBytes;
    private readonly long _startTimestamp;
    private readonly TransitTimeEstimator _transitEstimator = new();
    private readonly CancellationTokenSource _closing = new();
    private readonly Lock _lock = new();
    private readonly TaskCompletionSource _closed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private IFrameHandler _handler = null!;
    private List<QueuedFrame> _queue = [];
    private List<QueuedFrame> _sending = [];
    private long _queuedBytes;
    private TaskCompletionSource? _drained;
    private TaskCompletionSource? _sendingCompleted;
    private bool _isSending;
    private bool _isClosed;
    private Exception? _closeReason;
    private long _pendingChunk;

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
    public bool HasOutdatedMode =>
        _options.ClusterMode is { } wanted
        && wanted != Mode
        && (wanted == DataPlaneMode.Secure || ConnectedMs > DowngradeDelayMs);

    /// <summary>The error that closed the connection, or null if it is open or was closed cleanly.</summary>
    internal Exception? CloseReason => _closeReason;

    /// <summary>The age of the connection.</summary>
    internal long ConnectedMs => (long)_options.Time.GetElapsedTime(_startTimestamp).TotalMilliseconds;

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

    private bool Send(Frame frame, IDisposable? release, bool isDeferred)
    {
        if (frame is OsdOpFrame op)
        {
            op.Connection = this;
        }

        int bytes = frame.PayloadLength + FrameOverheadBytes;
        bool start = false;
        long queued = -1;
        lock (_lock)
        {
            if (!_isClosed)
            {
                start = !_isSending && !isDeferred;
                _isSending |= start;
                _queue.Add(new QueuedFrame(frame, release, bytes));
                queued = Interlocked.Add(ref _queuedBytes, bytes);
            }
        }

        if (queued < 0)
        {
            release?.Dispose();
            return false;
        }

        if (start)
        {
            StartSending();
        }

        if (queued > _maxQueuedBytes)
        {
            Close(new IOException($"{Peer} is not reading from the connection: {queued} bytes are queued for it"));
        }

        return true;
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
        if (pending != 0 && pending == _pendingChunk)
        {
            Close(new IOException($"{Peer} stalled in the middle of a frame"));
        }

        _pendingChunk = pending;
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

    private async Task ReceiveLoopAsync()
    {
        try
        {
            while (await ReceiveBatchAsync().ConfigureAwait(false)) { }

            Close();
        }
        catch (InvariantException bug)
        {
            // A violated invariant in a handler is a bug and must crash the daemon, so rethrow it where nothing can
            // catch it.
            ThreadPool.UnsafeQueueUserWorkItem(static e => ExceptionDispatchInfo.Throw(e), bug, preferLocal: false);
        }
        catch (Exception e)
        {
            Close(e);
        }
    }

    /// <summary>Waits for a frame and handles it along with any frames that arrived with it.</summary>
    /// <returns>False at the end of the stream.</returns>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<bool> ReceiveBatchAsync()
    {
        (Frame Frame, PooledBuffer Payload)? received = await _reader.ReadAsync(_closing.Token).ConfigureAwait(false);
        if (received is not { } first)
        {
            return false;
        }

        if (!HandleBatch(first.Frame, first.Payload))
        {
            return false;
        }

        if (IsReaderSlow)
        {
            await WaitForDrainAsync().ConfigureAwait(false);
        }

        return true;
    }

    /// <summary>
    /// Whether replies to this peer have backed up. If so, its requests are not read until it has consumed some of
    /// them.
    /// </summary>
    private bool IsReaderSlow => _pausesForSlowReader && QueuedBytes > _options.MaxSendQueueBytes;

    private bool HandleBatch(Frame frame, PooledBuffer payload)
    {
        LoopIteration.Begin();
        try
        {
            for (int handled = 1; ; handled++)
            {
                if (!HandleFrame(frame, payload))
                {
                    return false;
                }

                if (handled >= FramesPerIteration || IsReaderSlow || !_reader.TryReadBuffered(out frame!, out payload!))
                {
                    return true;
                }
            }
        }
        finally
        {
            LoopIteration.End();
        }
    }

    private bool HandleFrame(Frame frame, PooledBuffer payload)
    {
        if (IsClosed)
        {
            // The owner closed the connection while handling an earlier frame from this buffer.
            payload.Dispose();
            return false;
        }

        if (frame is HandshakeFrame)
        {
            payload.Dispose(); // It is empty but holds a share of the budget.
            throw new FrameFormatException("unexpected handshake frame after the handshake");
        }

        _handler.OnFrame(
            this,
            frame is OsdOpFrame { ConnectedMs: > 0 and var sentAtMs } op
                ? op.WithTransitDelay(_transitEstimator.EstimateMs(sentAtMs, ConnectedMs))
                : frame,
            payload
        );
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
            TryTakeBatch();
        }
    }

    /// <returns>False if the queue is empty or the connection is closed. The next frame restarts sending.</returns>
    private bool TryTakeBatch()
    {
        TaskCompletionSource? ended;
        lock (_lock)
        {
            if (!_isClosed && _queue.Count > 0)
            {
                (_queue, _sending) = (_sending, _queue);
                return true;
            }

            _isSending = false;
            ended = _sendingCompleted;
        }

        ended?.TrySetResult();
        return false;
    }

    /// <summary>Completes when no thread is sending. Call it after closing the connection.</summary>
    private Task WaitForSendCompletionAsync()
    {
        lock (_lock)
        {
            return _isSending
                ? (
                    _sendingCompleted ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously)
                ).Task
                : Task.CompletedTask;
        }
    }

    private async ValueTask SendBatchAsync()
    {
        _writer.BeginBatch();
        try
        {
            foreach (QueuedFrame queued in _sending)
            {
                if (!_writer.TryAdd(queued.Frame))
                {
                    await _writer.AddLargeFrameAsync(_closing.Token).ConfigureAwait(false);
                }
            }

            await _writer.FlushAsync(_closing.Token).ConfigureAwait(false);
            DataPlaneCounters.RecordFramesSent(
                _sending.Count,
                _writer.GetAndResetPayloadBytes(),
                _writer.GetAndResetCopiedBytes()
            );
        }
        finally
        {
            _writer.EndBatch();
            ReleaseFrames(_sending);
        }
    }

    private void ReleaseFrames(List<QueuedFrame> sent)
    {
        long bytes = 0;
        foreach (QueuedFrame queued in sent)
        {
            bytes += queued.Bytes;
            queued.Release?.Dispose();
        }

        sent.Clear();
        if (Interlocked.Add(ref _queuedBytes, -bytes) <= _options.MaxSendQueueBytes / 2)
        {
            Interlocked.Exchange(ref _drained, null)?.TrySetResult();
        }
    }

    private void DropQueuedFrames()
    {
        lock (_lock)
        {
            ReleaseFrames(_queue);
            ReleaseFrames(_sending);
        }

        Interlocked.Exchange(ref _drained, null)?.TrySetResult();
    }

    private async ValueTask WaitForDrainAsync()
    {
        TaskCompletionSource drained = new(TaskCreationOptions.RunContinuationsAsynchronously);
        Volatile.Write(ref _drained, drained);
        if (QueuedBytes > _options.MaxSendQueueBytes / 2 && !IsClosed)
        {
            await drained.Task.WaitAsync(_closing.Token).ConfigureAwait(false);
        }
    }

    private readonly record struct QueuedFrame(Frame Frame, IDisposable? Release, int Bytes);
}
