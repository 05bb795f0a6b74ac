using Cairn.Client;
using Cairn.Common;
using Cairn.Nbd.Protocol;
using Cairn.Objects.Operations;
using Cairn.Volumes;

namespace Cairn.Nbd.Serving;

/// <summary>Executes a connection's requests on the volume and sends the replies.</summary>
/// <remarks>
/// Requests run concurrently, and each gets exactly one reply. The reply carries the request's share of the budget,
/// which is released once the reply has been sent or dropped. See <see cref="TransmissionLoop"/> for the callbacks.
/// </remarks>
internal sealed class RequestExecutor(
    ReplySender sender,
    Export export,
    NegotiatedOptions negotiatedOptions,
    Func<Task>? admit,
    Action<string>? onFirstIoError
)
{
    /// <summary>
    /// The most extents per context in a block status reply. A client that needs more sends another query.
    /// </summary>
    public const int MaxExtents = 1024;

    private readonly TaskCompletionSource _done = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private int _inFlight = 1; // The connection itself counts as one.
    private volatile bool _isAdmitted = admit is null;
    private Action<string>? _onFirstIoError = onFirstIoError;

    /// <summary>Starts executing a request. Returns as soon as it has to wait.</summary>
    /// <param name="reservedBytes">The request's share of the budget.</param>
    /// <param name="writePayload">The request's data. This method takes ownership of it.</param>
    public void Start(NbdRequest request, long reservedBytes, WritePayload writePayload)
    {
        Interlocked.Increment(ref _inFlight);
        _ = RunAsync(request, reservedBytes, writePayload);
    }

    /// <summary>Sends a reply without data.</summary>
    public void SendStatusReply(NbdRequest request, long reservedBytes, NbdError error, string reason)
    {
        // Only reads and block status queries get structured replies.
        bool returnsData = request.Command is CommandCode.Read or CommandCode.BlockStatus;
        bool isStructured = negotiatedOptions.Structured && returnsData;
        StatusReply reply = new(request.Cookie, reservedBytes, error, reason, isStructured);
        sender.Send(reply, static (batch, queued) => queued.AddTo(batch));
    }

    /// <summary>
    /// Completes when all requests have been answered. Call it once, after the last request has started.
    /// </summary>
    public Task DrainAsync()
    {
        DecrementInFlight();
        return _done.Task;
    }

    private void DecrementInFlight()
    {
        if (Interlocked.Decrement(ref _inFlight) == 0)
        {
            _done.SetResult();
        }
    }

    /// <summary>Executes one request, and sends exactly one reply, whether it succeeds or fails.</summary>
    private async Task RunAsync(NbdRequest request, long reservedBytes, WritePayload writePayload)
    {
        try
        {
            // These requests send their own replies. All others are answered with a plain status below.
            switch (request.Command)
            {
                case CommandCode.Read when request.Length > 0:
                    await ReadAsync(request, reservedBytes).ConfigureAwait(false);
                    return;
                case CommandCode.BlockStatus:
                    await SendBlockStatusAsync(request, reservedBytes).ConfigureAwait(false);
                    return;
                case CommandCode.WriteZeroes when request.Flags.HasFlag(CommandFlags.NoHole | CommandFlags.FastZero):
                    // The client wants zeros that stay allocated (NoHole), but only if that is faster than writing them
                    // (FastZero). It is not, because such zeros are written like data.
                    SendStatusReply(request, reservedBytes, NbdError.NotSupported, reason: "");
                    return;
            }

            if (request.ModifiesData())
            {
                await PrepareWriteAsync().ConfigureAwait(false);
            }

            await ExecuteAsync(request, writePayload).ConfigureAwait(false);
            writePayload.Return();
            writePayload = default; // The finally block must not abandon the array that was just returned.
            SendStatusReply(request, reservedBytes, NbdError.None, reason: "");
        }
        catch (Exception e) when (e is ObjectDisposedException or OperationCanceledException)
        {
            DisconnectWithoutError(request, reservedBytes);
        }
        catch (Exception e)
        {
            if (e is VolumeLockException)
            {
                ReportFirstIoError(e.Message);
            }

            SendErrorReply(request, reservedBytes, MapError(e), e.Message);
        }
        finally
        {
            // After a failure, the buffer may still be in use, so it is left to the garbage collector instead of being
            // returned to its pool. After a success, the payload is empty and this does nothing.
            writePayload.Abandon();
            DecrementInFlight();
        }
    }

    /// <summary>
    /// Ends a request that was interrupted, because the client has disconnected or this process is shutting down during
    /// an outage. An error would reach the device's user, so the connection is broken as in a crash, and the client
    /// resends the request to the next process.
    /// </summary>
    private void DisconnectWithoutError(NbdRequest request, long reservedBytes)
    {
        sender.Abort();

        // The reply is dropped, but that releases the request's share of the budget.
        SendStatusReply(request, reservedBytes, NbdError.ShuttingDown, reason: "");
    }

    /// <summary>Replies with an error. The connection's first I/O error is also reported.</summary>
    private void SendErrorReply(NbdRequest request, long reservedBytes, NbdError error, string reason)
    {
        if (error == NbdError.Io)
        {
            ReportFirstIoError(reason);
        }

        SendStatusReply(request, reservedBytes, error, reason);
    }

    private void ReportFirstIoError(string reason)
    {
        Action<string>? report = Interlocked.Exchange(ref _onFirstIoError, null);
        report?.Invoke(reason);
    }

    /// <summary>Waits until the client is admitted as a writer, and checks that it is still connected.</summary>
    /// <exception cref="OperationCanceledException">
    /// The client has disconnected. It may have resent this write over another connection, followed by newer writes
    /// that this one would undo.
    /// </exception>
    private async ValueTask PrepareWriteAsync()
    {
        if (!_isAdmitted)
        {
            await admit!().ConfigureAwait(false);
            _isAdmitted = true;
        }

        if (sender.HasClientDisconnected)
        {
            throw new OperationCanceledException("the client has disconnected");
        }

        export.RecordWrite();
    }

    /// <summary>Executes a request whose reply has no data.</summary>
    private ValueTask ExecuteAsync(NbdRequest request, WritePayload writePayload)
    {
        Invariant.Require(
            _isAdmitted || !request.ModifiesData(),
            $"a client modifies volume {export.Volume.Info} without having been admitted as a writer"
        );

        long offset = (long)request.Offset;
        switch (request.Command)
        {
            case CommandCode.Write:
                Invariant.Require(
                    writePayload.Length == request.Length,
                    $"a write of {request.Length} bytes has a payload of {writePayload.Length} bytes"
                );

                return export.Volume.WriteAsync(offset, writePayload.Memory);
            case CommandCode.Trim:
                return export.Volume.DiscardAsync(offset, request.Length);
            case CommandCode.WriteZeroes:
                bool allocate = request.Flags.HasFlag(CommandFlags.NoHole);
                return export.Volume.WriteZeroesAsync(offset, request.Length, allocate);
            default:
                // A flush has nothing to do, because acknowledged writes are durable. A cache request is ignored,
                // because OSDs have their own caches. A read gets here only if it is empty.
                return ValueTask.CompletedTask;
        }
    }

    /// <summary>Reads the requested range, in one chunk for each object that it touches, and sends the data.</summary>
    private async ValueTask ReadAsync(NbdRequest request, long reservedBytes)
    {
        long offset = (long)request.Offset;
        int length = (int)request.Length;
        Volume volume = export.Volume;
        long startTimestamp = volume.GetTimestamp();
        await volume.ThrottleAsync(length).ConfigureAwait(false);

        ObjectChunk[] chunks;
        bool isInOneObject = volume.GetLengthInObject(offset, length) == length;
        if (isInOneObject)
        {
            ObjectChunk chunk = await volume.ReadChunkAsync(offset, length).ConfigureAwait(false);
            chunks = [chunk];
        }
        else
        {
            chunks = await ReadObjectsAsync(volume, offset, length).ConfigureAwait(false);
        }

        RequireLength(chunks, length);
        ReadReply reply = new(request, reservedBytes, chunks, negotiatedOptions.Structured);
        sender.Send(reply, static (batch, queued) => queued.AddTo(batch));
        volume.RecordLoad(isWrite: false, length, startTimestamp);
    }

    /// <summary>Checks the length of a read's data. A client would take any difference for the next reply.</summary>
    private static void RequireLength(ObjectChunk[] chunks, int length)
    {
        long total = 0;
        foreach (ObjectChunk chunk in chunks)
        {
            total += chunk.Length;
        }

        Invariant.Require(total == length, $"the reply to a read of {length} bytes would have {total} bytes");
    }

    /// <summary>Reads a range from all of its objects concurrently.</summary>
    /// <returns>One chunk for each object, in order.</returns>
    private static Task<ObjectChunk[]> ReadObjectsAsync(Volume volume, long offset, int length)
    {
        List<Task<ObjectChunk>> reads = [];
        long end = offset + length;
        while (offset < end)
        {
            int chunkLength = volume.GetLengthInObject(offset, end - offset);
            Task<ObjectChunk> read = volume.ReadChunkAsync(offset, chunkLength).AsTask();
            reads.Add(read);
            offset += chunkLength;
        }

        return Task.WhenAll(reads);
    }

    /// <summary>
    /// Replies with the extents of the requested range in each metadata context that the client has selected.
    /// </summary>
    private async ValueTask SendBlockStatusAsync(NbdRequest request, long reservedBytes)
    {
        long offset = (long)request.Offset;
        int maxExtents = request.Flags.HasFlag(CommandFlags.RequestOne) ? 1 : MaxExtents;
        List<ContextExtents> contexts = [];

        if (negotiatedOptions.HasAllocation)
        {
            IReadOnlyList<BlockStatusExtent> extents = await BlockStatusQuery
                .GetAllocationExtentsAsync(export.Volume, offset, request.Length, maxExtents)
                .ConfigureAwait(false);
            contexts.Add(new ContextExtents(ReplyEncoder.AllocationId, extents));
        }

        bool hasDirtyBitmaps = !negotiatedOptions.DirtyBitmaps.IsDefault;
        if (hasDirtyBitmaps)
        {
            foreach (DirtyBitmapContext bitmap in negotiatedOptions.DirtyBitmaps)
            {
                IReadOnlyList<BlockStatusExtent> extents = await BlockStatusQuery
                    .GetDirtyExtentsAsync(export.Volume, bitmap.Since, offset, request.Length, maxExtents)
                    .ConfigureAwait(false);
                contexts.Add(new ContextExtents(bitmap.Id, extents));
            }
        }

        BlockStatusReply reply = new(request.Cookie, reservedBytes, contexts);
        sender.Send(reply, static (batch, queued) => queued.AddTo(batch));
    }

    private static NbdError MapError(Exception e) =>
        e switch
        {
            VolumeLockException => NbdError.NotPermitted,
            CairnException { Status: CairnStatus.PermissionDenied or CairnStatus.Blocklisted } => NbdError.NotPermitted,
            ArgumentOutOfRangeException => NbdError.Invalid, // The volume was shrunk concurrently.
            _ => NbdError.Io,
        };

    /// <summary>A reply without data.</summary>
    private readonly record struct StatusReply(
        ulong Cookie,
        long ReservedBytes,
        NbdError Error,
        string Reason,
        bool IsStructured
    )
    {
        public void AddTo(ReplyBatch batch)
        {
            if (!IsStructured)
            {
                AddSimpleReply(batch);
            }
            else if (Error == NbdError.None)
            {
                batch.Add(ReplyEncoder.BuildNoneChunk(Cookie));
            }
            else
            {
                batch.Add(ReplyEncoder.BuildErrorChunk(Cookie, Error, Reason));
            }

            batch.RecordCompletedRequest(ReservedBytes);
        }

        private void AddSimpleReply(ReplyBatch batch)
        {
            Span<byte> header = stackalloc byte[ReplyEncoder.MaxHeaderBytes];
            int headerLength = ReplyEncoder.WriteSimpleHeader(header, Cookie, Error);
            batch.Add(header[..headerLength]);
        }
    }

    /// <summary>The reply to a successful read.</summary>
    /// <param name="Chunks">The chunks that were read. The batch takes ownership of them.</param>
    private readonly record struct ReadReply(
        NbdRequest Request,
        long ReservedBytes,
        ObjectChunk[] Chunks,
        bool IsStructured
    )
    {
        public void AddTo(ReplyBatch batch)
        {
            if (IsStructured && !Request.Flags.HasFlag(CommandFlags.DontFragment))
            {
                AddFragmented(batch);
            }
            else
            {
                AddUnfragmented(batch);
            }

            batch.RecordCompletedRequest(ReservedBytes);
        }

        /// <summary>Adds one header, followed by all the data, including the zeros.</summary>
        private void AddUnfragmented(ReplyBatch batch)
        {
            Span<byte> header = stackalloc byte[ReplyEncoder.MaxHeaderBytes];
            int headerLength = IsStructured
                ? ReplyEncoder.WriteDataHeader(
                    header,
                    Request.Cookie,
                    Request.Offset,
                    (int)Request.Length,
                    isLast: true
                )
                : ReplyEncoder.WriteSimpleHeader(header, Request.Cookie, NbdError.None);
            batch.Add(header[..headerLength]);

            foreach (ObjectChunk chunk in Chunks)
            {
                int storedLength = chunk.Data.Length;
                AddStoredData(batch, chunk);
                batch.AddZeroes(chunk.Length - storedLength);
            }
        }

        /// <summary>
        /// Adds one reply chunk for each object. An object without data is sent as a hole, without its zeros.
        /// </summary>
        private void AddFragmented(ReplyBatch batch)
        {
            Span<byte> header = stackalloc byte[ReplyEncoder.MaxHeaderBytes];
            ulong offset = Request.Offset;
            for (int i = 0; i < Chunks.Length; i++)
            {
                // Length is the size of the range that was read from this object. Data is the part that the object
                // stores.
                ObjectChunk chunk = Chunks[i];
                int storedLength = chunk.Data.Length;
                bool isHole = storedLength == 0 && chunk.Length > 0;
                bool isLast = i == Chunks.Length - 1;

                int headerLength = isHole
                    ? ReplyEncoder.WriteHoleChunk(header, Request.Cookie, offset, chunk.Length, isLast)
                    : ReplyEncoder.WriteDataHeader(header, Request.Cookie, offset, chunk.Length, isLast);
                batch.Add(header[..headerLength]);

                // The rest of the range is padded with zeros. For a hole, neither call adds anything.
                AddStoredData(batch, chunk);
                batch.AddZeroes(isHole ? 0 : chunk.Length - storedLength);
                offset += (ulong)chunk.Length;
            }
        }

        /// <summary>
        /// The batch may release the chunk's buffer immediately, so its data must not be used afterward.
        /// </summary>
        private static void AddStoredData(ReplyBatch batch, ObjectChunk chunk)
        {
            if (chunk.Stored is { } owner)
            {
                batch.Add(chunk.Data, owner);
            }
        }
    }

    /// <summary>The block status of a range in one metadata context.</summary>
    private readonly record struct ContextExtents(uint ContextId, IReadOnlyList<BlockStatusExtent> Extents);

    /// <summary>The reply to a block status query, which has one chunk for each metadata context.</summary>
    private readonly record struct BlockStatusReply(ulong Cookie, long ReservedBytes, List<ContextExtents> Contexts)
    {
        public void AddTo(ReplyBatch batch)
        {
            for (int i = 0; i < Contexts.Count; i++)
            {
                ContextExtents context = Contexts[i];
                bool isLast = i == Contexts.Count - 1;
                batch.Add(ReplyEncoder.BuildBlockStatusChunk(Cookie, context.ContextId, context.Extents, isLast));
            }

            batch.RecordCompletedRequest(ReservedBytes);
        }
    }
}
