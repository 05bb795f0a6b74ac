using System.Buffers;
using Cairn.Common;
using Cairn.Messaging.DataPlane;
using Cairn.Nbd.Protocol;
using Cairn.Volumes;

namespace Cairn.Nbd.Serving;

/// <summary>Reads a client's requests and executes them concurrently until the client disconnects.</summary>
/// <param name="budget">This connection's share of the budget.</param>
/// <param name="isAuthorized">Called for every request. If it returns false, the request fails with EPERM.</param>
/// <param name="admit">
/// Awaited before the first write; it throws if the client is not allowed to write. If null, the client may write.
/// </param>
/// <param name="onFirstIoError">
/// Called with the reason when a request first fails with EIO or for lack of the lock. Clients report no reason.
/// </param>
internal sealed class TransmissionLoop(
    BufferedChannelReader input,
    ReplySender sender,
    Export export,
    NegotiatedOptions negotiatedOptions,
    RequestBudget.Share budget,
    Func<bool> isAuthorized,
    Func<Task>? admit = null,
    Action<string>? onFirstIoError = null
)
{
    private readonly RequestExecutor _executor = new(sender, export, negotiatedOptions, admit, onFirstIoError);

    private readonly long _maxStatusBytes = GetMaxStatusBytes(negotiatedOptions);

    /// <summary>Whether the client has disconnected cleanly.</summary>
    public bool DisconnectedCleanly { get; private set; }

    /// <summary>Returns when the input has ended and all requests have been answered.</summary>
    public async Task RunAsync()
    {
        try
        {
            bool hasMore = true;
            while (hasMore)
            {
                hasMore = await ReadRequestAsync().ConfigureAwait(false);
            }
        }
        finally
        {
            await _executor.DrainAsync().ConfigureAwait(false);
            await sender.WhenIdleAsync().ConfigureAwait(false);
        }
    }

    /// <summary>
    /// Returns the size of the largest block status reply, which has a list of extents for each context.
    /// </summary>
    private static long GetMaxStatusBytes(NegotiatedOptions options)
    {
        int dirtyBitmaps = options.DirtyBitmaps.IsDefault ? 0 : options.DirtyBitmaps.Length;
        long contexts = 1L + dirtyBitmaps;
        return contexts * RequestExecutor.MaxExtents * ReplyEncoder.ExtentBytes;
    }

    /// <summary>Reads one request and its payload, and then starts executing it or rejects it.</summary>
    /// <returns>False if there are no more requests.</returns>
    private async ValueTask<bool> ReadRequestAsync()
    {
        ReadOnlyMemory<byte>? header = await input
            .ReadAsync(NbdRequest.Bytes, CancellationToken.None)
            .ConfigureAwait(false);
        if (header is null || !NbdRequest.TryParse(header.Value.Span, out NbdRequest request))
        {
            return false;
        }

        if (request.Command == CommandCode.Disconnect)
        {
            DisconnectedCleanly = true;
            return false;
        }

        // The memory budget is reserved even for a request that turns out to be invalid. Its reply releases it, so each
        // path below that sends no reply has to release it instead.
        long reservedBytes = GetBytesToReserve(request);
        await budget.AcquireAsync(reservedBytes).ConfigureAwait(false);

        NbdError error;
        WritePayload writePayload = default;
        bool isPayloadReceived;
        try
        {
            error = await ValidateAsync(request).ConfigureAwait(false);
            if (error == NbdError.None)
            {
                writePayload = RentPayload(request);
                isPayloadReceived = await input
                    .ReadAsync(writePayload.Memory, CancellationToken.None)
                    .ConfigureAwait(false);
            }
            else
            {
                // The payload of a rejected request is skipped, so that the next request can be read.
                isPayloadReceived = await input
                    .SkipAsync(request.PayloadLength, CancellationToken.None)
                    .ConfigureAwait(false);
            }
        }
        catch
        {
            budget.Release(requests: 1, reservedBytes);
            throw;
        }

        // If the stream ends within the payload, the request is dropped without a reply.
        if (!isPayloadReceived)
        {
            writePayload.Return();
            budget.Release(requests: 1, reservedBytes);
            return false;
        }

        StartOrReject(request, reservedBytes, writePayload, error);

        return true;
    }

    private static WritePayload RentPayload(NbdRequest request) =>
        request.PayloadLength > 0 ? WritePayload.Rent((int)request.PayloadLength) : default;

    private void StartOrReject(NbdRequest request, long reservedBytes, WritePayload writePayload, NbdError error)
    {
        if (error == NbdError.None)
        {
            _executor.Start(request, reservedBytes, writePayload);
        }
        else
        {
            _executor.SendStatusReply(request, reservedBytes, error, reason: "");
        }
    }

    /// <summary>Returns how much memory the data of a request or of its reply can use.</summary>
    private long GetBytesToReserve(NbdRequest request)
    {
        long dataBytes = request.Command switch
        {
            CommandCode.Read or CommandCode.Write => request.Length,
            CommandCode.BlockStatus => _maxStatusBytes,
            _ => 0,
        };
        return Math.Min(ExportInfo.MaxPayloadBytes, dataBytes);
    }

    /// <summary>
    /// Returns the error with which a request must be rejected, or <see cref="NbdError.None"/> if it may be executed.
    /// </summary>
    private async ValueTask<NbdError> ValidateAsync(NbdRequest request)
    {
        if (!isAuthorized())
        {
            return NbdError.NotPermitted;
        }

        Volume volume = export.Volume;
        NbdError error = request.Validate(volume.Size, volume.IsReadOnly, negotiatedOptions);
        if (error == NbdError.None)
        {
            return NbdError.None;
        }

        // A request that would be valid for a volume of unlimited size fails only because of the volume's size.
        bool isOnlyOutOfBounds = request.Validate(long.MaxValue, volume.IsReadOnly, negotiatedOptions) == NbdError.None;
        if (!isOnlyOutOfBounds)
        {
            return error;
        }

        // The volume may have just grown, so its size is refreshed before the request is rejected.
        await export.TryRefreshAsync().ConfigureAwait(false);
        return request.Validate(volume.Size, volume.IsReadOnly, negotiatedOptions);
    }
}

/// <summary>
/// The data of a write, in a pooled array. Large writes use the arrays that the client library can send without a copy.
/// </summary>
internal readonly record struct WritePayload(byte[] Array, int Start, int Length)
{
    public Memory<byte> Memory => Array.AsMemory(Start, Length);

    public static WritePayload Rent(int length)
    {
        if (length < PayloadArrayPool.MinBytes)
        {
            return new WritePayload(ArrayPool<byte>.Shared.Rent(length), 0, length);
        }

        (byte[] array, int start) = PayloadArrayPool.Rent(length);
        return new WritePayload(array, start, length);
    }

    /// <summary>
    /// Leaves the array to the garbage collector, so that it no longer counts against the pool's limit.
    /// </summary>
    public void Abandon()
    {
        if (Length >= PayloadArrayPool.MinBytes)
        {
            PayloadArrayPool.Untrack(Array);
        }
    }

    /// <summary>Returns the array to its pool. An empty payload has no array.</summary>
    public void Return()
    {
        if (Length >= PayloadArrayPool.MinBytes)
        {
            PayloadArrayPool.Return(Array);
        }
        else if (Array is not null)
        {
            BufferRelease.ReturnToSharedPool(Array);
        }
    }
}
