using System.Buffers;
using Cairn.Client;
using Cairn.Messaging.DataPlane;
using Cairn.Nbd.Protocol;

namespace Cairn.Nbd.Serving;

/// <summary>Takes a client's requests and has them carried out, many at a time, until it leaves.</summary>
/// <param name="budget">This connection's share of the budget.</param>
/// <param name="admit">Awaited before the first change: throws if the client may not write. Null: it may.</param>
/// <param name="onTaken">Called when a write was refused because another process has taken the volume.</param>
internal sealed class TransmissionLoop(
    ClientInput input,
    ReplySender sender,
    Export export,
    Terms terms,
    RequestBudget.Share budget,
    Func<bool> mayUse,
    Func<Task>? admit = null,
    Action<string>? onTaken = null)
{
    private readonly RequestWork _work = new(sender, export, terms, admit, onTaken);

    /// <summary>Whether the client has disconnected cleanly.</summary>
    public bool HasTakenLeave { get; private set; }

    /// <summary>Returns when nothing more comes, and all that was asked for is answered.</summary>
    public async Task RunAsync()
    {
        try
        {
            while (await TakeRequestAsync().ConfigureAwait(false))
            {
            }
        }
        finally
        {
            await _work.WhenDoneAsync().ConfigureAwait(false);
            await sender.WhenIdleAsync().ConfigureAwait(false);
        }
    }

    /// <returns>False: there won't be another.</returns>
    private async ValueTask<bool> TakeRequestAsync()
    {
        if (await input.ReadAsync(Request.Bytes, CancellationToken.None).ConfigureAwait(false) is not { } bytes
            || !Request.TryParse(bytes.Span, out Request request))
        {
            return false;
        }

        if (request.Command == CommandCode.Disconnect)
        {
            HasTakenLeave = true;
            return false;
        }

        // A write's data arrives before the request is checked, so it is charged in any case.
        long taken = request.Command is CommandCode.Read or CommandCode.Write ? Math.Min(request.Length, ExportInfo.PayloadBytesMax) : 0;
        await budget.TakeAsync(taken).ConfigureAwait(false);
        NbdError fault;
        Payload payload = default;
        bool isWhole;
        try
        {
            fault = await FindFaultAsync(request).ConfigureAwait(false);
            payload = fault == NbdError.None && request.PayloadLength > 0 ? Payload.Rent((int)request.PayloadLength) : default;
            isWhole = fault == NbdError.None
                ? await input.ReadAsync(payload.Memory, CancellationToken.None).ConfigureAwait(false)
                : await input.SkipAsync(request.PayloadLength, CancellationToken.None).ConfigureAwait(false);
        }
        catch
        {
            budget.Return(1, taken);
            throw;
        }

        if (!isWhole)
        {
            payload.Return();
            budget.Return(1, taken);
            return false;
        }

        if (fault == NbdError.None)
        {
            _work.Begin(request, taken, payload);
        }
        else
        {
            _work.AnswerOnly(request, taken, fault, "");
        }

        return true;
    }

    private async ValueTask<NbdError> FindFaultAsync(Request request)
    {
        if (!mayUse())
        {
            return NbdError.NotPermitted;
        }

        NbdError fault = request.FindFault(export.Volume.Size, export.Volume.IsReadOnly, terms);
        if (fault != NbdError.None && request.FindFault(long.MaxValue, export.Volume.IsReadOnly, terms) == NbdError.None)
        {
            try
            {
                await export.UpdateAsync().ConfigureAwait(false);
            }
            catch (CairnException)
            {
                return fault; // Go by the size that was known before.
            }

            fault = request.FindFault(export.Volume.Size, export.Volume.IsReadOnly, terms);
        }

        return fault;
    }
}

/// <summary>
/// The data of a write, in a pooled array. Large writes use the arrays that the client library can send without a copy.
/// </summary>
internal readonly record struct Payload(byte[] Array, int Start, int Length)
{
    public Memory<byte> Memory => Array.AsMemory(Start, Length);

    public static Payload Rent(int length)
    {
        if (length < PayloadArrays.BytesMin)
        {
            return new Payload(ArrayPool<byte>.Shared.Rent(length), 0, length);
        }

        (byte[] array, int start) = PayloadArrays.Rent(length);
        return new Payload(array, start, length);
    }

    public void Return()
    {
        if (Length >= PayloadArrays.BytesMin)
        {
            PayloadArrays.Return(Array);
        }
        else if (Array is not null)
        {
            ArrayPool<byte>.Shared.Return(Array);
        }
    }
}
