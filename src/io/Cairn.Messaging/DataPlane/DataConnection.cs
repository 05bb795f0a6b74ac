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
/// An authenticated connection that carries frames. Any thread may send. Frames are queued, and one thread at a time sends everything that
/// has queued with as few calls as possible. An event loop receives frames and calls the handler. Frames arrive in the order in which they
/// were sent, or the connection is closed.
/// </summary>
public sealed class DataConnection : IFrameSink, ITurnWork
{
    private const int FrameOverheadBytes = 256;

    /// <summary>
    /// If more than this has queued, the thread pool sends it. The kernel copies the data while the sender waits, and an event loop has
    /// other things to do. A few payloads of 64 KiB are sent sooner than a thread is woken for them, which saves 8 to 10 % of the processor
    /// time of such a write.
    /// </summary>
    private const int BytesSentInTurnMax = 512 << 10;

    /// <summary>How many frames are handled in a row before the work that they have caused is done.</summary>
    private const int FramesPerTurn = 64;

    private readonly IByteChannel _channel;
    private readonly FrameReader _reader;
    private readonly FrameWriter _writer;
    private readonly DataPlaneOptions _options;
    private readonly bool _pausesForSlowReader;
    private readonly long _queuedBytesMax;
    private readonly long _since;
    private readonly TransitTimes _transit = new();
    private readonly CancellationTokenSource _closing = new();
    private readonly Lock _lock = new();
    private readonly TaskCompletionSource _closed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private IFrameHandler _handler = null!;
    private List<Queued> _queue = [];
    private List<Queued> _sending = [];
    private long _queuedBytes;
    private TaskCompletionSource? _drained;
    private TaskCompletionSource? _sendingEnded;
    private bool _isSending;
    private bool _isClosed;
    private Exception? _reason;
    private long _awaitedPiece;

    internal DataConnection(HandshakeResult handshake, DataPlaneOptions options, HostPort remote, bool isAccepted)
    {
        _channel = handshake.Channel;
        _reader = handshake.Reader;
        _writer = new FrameWriter(_channel);
        _options = options;
        _since = handshake.Since;
        Credential = handshake.Peer;
        Remote = remote;
        // Only clients are paused. Two OSDs that had both stopped reading would wait for each other for ever.
        _pausesForSlowReader = isAccepted && Peer.Type == EntityType.Client;
        // A client limits what it has in flight. If its connection were closed, it would only send all of it again.
        _queuedBytesMax = options.Identity.Name.Type == EntityType.Client ? long.MaxValue : options.SendQueueBytesHardMax;
    }

    /// <summary>The peer, as its certificate proves.</summary>
    public EntityName Peer => Credential.Name;

    /// <inheritdoc/>
    public Credential Credential { get; }

    public HostPort Remote { get; }

    string IFrameSink.Host => Remote.Host;

    /// <inheritdoc/>
    public bool TakesFiles => _channel.TakesFiles;

    /// <summary>How many bytes wait to be sent.</summary>
    public long QueuedBytes => Interlocked.Read(ref _queuedBytes);

    public bool IsClosed => Volatile.Read(ref _isClosed);

    /// <summary>Why the connection broke. Null: it is open, or was closed in good order.</summary>
    internal Exception? Reason => _reason;

    /// <summary>The age of the connection.</summary>
    internal long ConnectedMs => (long)_options.Time.GetElapsedTime(_since).TotalMilliseconds;

    /// <summary>Anything that the owner wants to keep with the connection.</summary>
    public object? Tag { get; set; }

    /// <summary>Completes when nothing is sent or received any more, and the handler knows of it.</summary>
    public Task Closed => _closed.Task;

    /// <inheritdoc/>
    /// <remarks>
    /// Within an iteration of an event loop the frame leaves at the end of it. Otherwise it leaves before this returns, unless another
    /// thread is sending, or there is much to send.
    /// </remarks>
    public bool Send(Frame frame, IDisposable? release = null) => Send(frame, release, isHeld: false);

    /// <summary>
    /// Queues a frame, but does not send it yet. It leaves with the next frame that is sent, or with <see cref="Flush"/>.
    /// </summary>
    public bool Hold(Frame frame, IDisposable? release = null) => Send(frame, release, isHeld: true);

    /// <summary>Sends the frames that were only queued.</summary>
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

    private bool Send(Frame frame, IDisposable? release, bool isHeld)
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
                start = !_isSending && !isHeld;
                _isSending |= start;
                _queue.Add(new Queued(frame, release, bytes));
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

        if (queued > _queuedBytesMax)
        {
            Close(new IOException($"{Peer} takes nothing: {queued} bytes wait to be sent to it"));
        }

        return true;
    }

    /// <summary>Closes the connection at once, and drops queued frames. It does not wait for the end: see <see cref="Closed"/>.</summary>
    public void Close(Exception? reason = null)
    {
        lock (_lock)
        {
            if (_isClosed)
            {
                return;
            }

            Volatile.Write(ref _isClosed, true);
            _reason = reason;
        }

        // The caller may hold locks. So the code that waits for this cancellation must not run in its thread.
        _ = _closing.CancelAsync();
        _channel.Abort();
    }

    /// <summary>
    /// Closes the connection if its peer has stopped in the middle of a payload: nothing of it has come since the last call, and it takes
    /// up room in the budget.
    /// </summary>
    internal void CloseIfStalled()
    {
        long awaited = _reader.AwaitedPiece;
        if (awaited != 0 && awaited == _awaitedPiece)
        {
            Close(new IOException($"{Peer} stopped within a frame"));
        }

        _awaitedPiece = awaited;
    }

    void ITurnWork.RunInTurn()
    {
        if (QueuedBytes > BytesSentInTurnMax)
        {
            ThreadPool.UnsafeQueueUserWorkItem(this, preferLocal: false);
        }
        else
        {
            _ = SendQueueAsync();
        }
    }

    void IThreadPoolWorkItem.Execute() => _ = SendQueueAsync();

    /// <summary>Has another event loop receive from now on. Connections in mode secure have none, so that this does nothing.</summary>
    public void MoveTo(EventLoop loop) => (_channel as LoopChannel)?.MoveTo(loop);

    internal void Start(IFrameHandler handler)
    {
        _handler = handler;
        (_channel as LoopChannel)?.Establish();
        using AsyncFlowControl flow = ExecutionContext.SuppressFlow();
        _ = Task.Run(RunAsync);
    }

    private async Task RunAsync()
    {
        await ReceiveLoopAsync().ConfigureAwait(false);
        await SendingEndedAsync().ConfigureAwait(false);
        DropQueue();
        _reader.Dispose();
        _channel.Dispose();
        try
        {
            _handler.OnClosed(this, _reason);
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
            while (await ReceiveTurnAsync().ConfigureAwait(false))
            {
            }

            Close();
        }
        catch (InvariantException bug)
        {
            // An exception of a handler is a bug, and has to stop the daemon. So nothing may catch it.
            ThreadPool.UnsafeQueueUserWorkItem(static e => ExceptionDispatchInfo.Throw(e), bug, preferLocal: false);
        }
        catch (Exception e)
        {
            Close(e);
        }
    }

    /// <summary>Waits for a frame, and handles it with all frames that came together with it.</summary>
    /// <returns>False at the end of the stream.</returns>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<bool> ReceiveTurnAsync()
    {
        (Frame Frame, PooledBuffer Payload)? received = await _reader.ReadAsync(_closing.Token).ConfigureAwait(false);
        if (received is not { } first)
        {
            return false;
        }

        if (!HandleTurn(first.Frame, first.Payload))
        {
            return false;
        }

        if (IsReaderSlow)
        {
            await WaitForDrainAsync().ConfigureAwait(false);
        }

        return true;
    }

    /// <summary>Whether answers to this peer have piled up. Then none of its requests is read until it has taken some.</summary>
    private bool IsReaderSlow => _pausesForSlowReader && QueuedBytes > _options.SendQueueBytesMax;

    private bool HandleTurn(Frame frame, PooledBuffer payload)
    {
        LoopTurn.Begin();
        try
        {
            for (int handled = 1; ; handled++)
            {
                if (!Handle(frame, payload))
                {
                    return false;
                }

                if (handled >= FramesPerTurn || IsReaderSlow || !_reader.TryReadBuffered(out frame!, out payload!))
                {
                    return true;
                }
            }
        }
        finally
        {
            LoopTurn.End();
        }
    }

    private bool Handle(Frame frame, PooledBuffer payload)
    {
        if (IsClosed)
        {
            // The owner has closed the connection while it handled an earlier frame of this buffer.
            payload.Dispose();
            return false;
        }

        if (frame is HandshakeFrame)
        {
            payload.Dispose(); // It has no bytes, but a share of the budget.
            throw new FrameFormatException("a handshake frame after the handshake");
        }

        _handler.OnFrame(
            this, frame is OsdOpFrame { ConnectedMs: > 0 and var leftMs } op ? op.HeldUp(_transit.UnderWayMs(leftMs, ConnectedMs))
                : frame, payload);
        return true;
    }

    private void StartSending()
    {
        if (!LoopTurn.TryDeferSend(this))
        {
            ((ITurnWork)this).RunInTurn();
        }
    }

    /// <summary>Sends until nothing is queued. Only the thread that has set <see cref="_isSending"/> may run this.</summary>
    private async Task SendQueueAsync()
    {
        try
        {
            while (TakeQueue())
            {
                await SendBatchAsync().ConfigureAwait(false);
            }
        }
        catch (Exception e)
        {
            Close(e);
            TakeQueue();
        }
    }

    /// <returns>False: nothing is left to send, or the connection is closed. The next frame begins the sending anew.</returns>
    private bool TakeQueue()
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
            ended = _sendingEnded;
        }

        ended?.TrySetResult();
        return false;
    }

    /// <summary>Completes when no thread is sending any more. To be called after closing.</summary>
    private Task SendingEndedAsync()
    {
        lock (_lock)
        {
            return _isSending
                ? (_sendingEnded ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously)).Task
                : Task.CompletedTask;
        }
    }

    private async ValueTask SendBatchAsync()
    {
        _writer.Begin();
        try
        {
            foreach (Queued queued in _sending)
            {
                if (!_writer.TryAdd(queued.Frame))
                {
                    await _writer.AddLargeAsync(_closing.Token).ConfigureAwait(false);
                }
            }

            await _writer.FlushAsync(_closing.Token).ConfigureAwait(false);
            DataPlaneCounters.CountSent(_sending.Count, _writer.TakePayload(), _writer.TakeStagedPayload());
        }
        finally
        {
            _writer.End();
            Release(_sending);
        }
    }

    private void Release(List<Queued> sent)
    {
        long bytes = 0;
        foreach (Queued queued in sent)
        {
            bytes += queued.Bytes;
            queued.Release?.Dispose();
        }

        sent.Clear();
        if (Interlocked.Add(ref _queuedBytes, -bytes) <= _options.SendQueueBytesMax / 2)
        {
            Interlocked.Exchange(ref _drained, null)?.TrySetResult();
        }
    }

    private void DropQueue()
    {
        lock (_lock)
        {
            Release(_queue);
            Release(_sending);
        }

        Interlocked.Exchange(ref _drained, null)?.TrySetResult();
    }

    private async ValueTask WaitForDrainAsync()
    {
        TaskCompletionSource drained = new(TaskCreationOptions.RunContinuationsAsynchronously);
        Volatile.Write(ref _drained, drained);
        if (QueuedBytes > _options.SendQueueBytesMax / 2 && !IsClosed)
        {
            await drained.Task.WaitAsync(_closing.Token).ConfigureAwait(false);
        }
    }

    private readonly record struct Queued(Frame Frame, IDisposable? Release, int Bytes);
}
