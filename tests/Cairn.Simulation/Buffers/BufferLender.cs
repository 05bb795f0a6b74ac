using Cairn.Common;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects.Operations;
using Cairn.Pg.Buffers;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;
using Cairn.Simulation.Network;

namespace Cairn.Simulation.Buffers;

/// <summary>
/// Lends buffers to PGs for exactly as long as an OSD does. The data of a message or a read is released after the
/// effects of its input. The data of a client request is released by the effect that answers, drops or parks it.
/// </summary>
public sealed class BufferLender
{
    private readonly Dictionary<long, Request> _requests = [];

    /// <summary>Delivers an input with its data in borrowed buffers.</summary>
    /// <param name="handle">Passes the input to the PG, and executes the effects.</param>
    public void Deliver(PgInput input, Action<PgInput> handle)
    {
        switch (input)
        {
            case ClientOp request:
                handle(LendRequest(request));
                break;
            case MessageReceived received:
                DeliverMessage(received, handle);
                break;
            case DataRead read:
                DeliverRead(read, handle);
                break;
            default:
                handle(input);
                break;
        }
    }

    /// <inheritdoc cref="Pg.PgEnvironment.Allocate"/>
    public Memory<byte> Allocate(long token, int length)
    {
        Invariant.Require(
            _requests.TryGetValue(token, out Request? request),
            "a buffer was allocated for a request that has ended"
        );

        // A real OSD takes the buffer from a pool without clearing it, so the PG must not rely on its contents.
        byte[] array = new byte[length];
        Array.Fill(array, BufferRelease.PoisonByte);

        var buffer = new LentBuffer(array, "a request's working data");
        request.Buffers.Add(buffer);
        return buffer.Memory;
    }

    /// <summary>Releases the buffers of the request that an effect has ended, if any.</summary>
    public void OnExecuted(PgEffect effect)
    {
        switch (effect)
        {
            case ReplyToClient reply:
                EndRequest(reply.ConnectionToken);
                break;
            case DropClientOp drop:
                EndRequest(drop.ConnectionToken);
                break;
            case ParkClientOp park:
                EndRequest(park.ConnectionToken);
                break;
        }
    }

    private static void DeliverRead(DataRead read, Action<PgInput> handle)
    {
        if (read.Data is null)
        {
            handle(read);
            return;
        }

        var buffer = new LentBuffer(read.Data.Value.ToArray(), "a read");
        handle(read with { Data = buffer.Memory });
        buffer.Release();
    }

    private static void DeliverMessage(MessageReceived received, Action<PgInput> handle)
    {
        var buffers = new List<LentBuffer>();
        ReadOnlyMemory<byte> Lend(ReadOnlyMemory<byte> bytes)
        {
            var buffer = new LentBuffer(bytes.ToArray(), "a message");
            buffers.Add(buffer);
            return buffer.Memory;
        }

        PgMessage message = BufferReplacer.Replace(received.Message, Lend);
        handle(received with { Message = message });
        ReleaseAll(buffers);
    }

    private static void ReleaseAll(List<LentBuffer> buffers)
    {
        foreach (LentBuffer buffer in buffers)
        {
            buffer.Release();
        }
    }

    /// <summary>Returns the request with its data in a buffer that stays valid until the request ends.</summary>
    private ClientOp LendRequest(ClientOp input)
    {
        if (!_requests.TryGetValue(input.ConnectionToken, out Request? request))
        {
            request = new Request();
            _requests.Add(input.ConnectionToken, request);
        }

        request.Attempts++;
        var frame = new OsdOpFrame(input.Op);
        if (frame.PayloadLength == 0)
        {
            return input;
        }

        // The real decoder determines which parts of the steps point into the payload.
        EncodedFrame encoded = WireCopy.Encode(frame);
        var payload = new LentBuffer(encoded.Payload, "a request");
        request.Buffers.Add(payload);

        var decoded = (OsdOpFrame)encoded.Decode(payload.Memory);
        OsdOp lent = input.Op with { Steps = decoded.Op.Steps };
        return input with { Op = lent };
    }

    private void EndRequest(long token)
    {
        if (!_requests.TryGetValue(token, out Request? request))
        {
            return; // The request was parked earlier.
        }

        request.Attempts--;
        if (request.Attempts == 0)
        {
            _requests.Remove(token);
            ReleaseAll(request.Buffers);
        }
    }

    private sealed class Request
    {
        public List<LentBuffer> Buffers { get; } = [];

        /// <summary>
        /// The number of unanswered operations with this token. Scripted tests use the same token for a resend.
        /// </summary>
        public int Attempts { get; set; }
    }
}
