using System.Buffers;
using Cairn.Maps;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Osd.Tracing;
using Cairn.Pg.Messages;

namespace Cairn.Osd.Shards;

/// <summary>Sends PG messages to other OSDs. A write that goes to several replicas is encoded only once.</summary>
internal sealed class MessageSender(ShardServices services, BufferRegistry buffers, ShardTracer tracer)
{
    private readonly ArrayBufferWriter<byte> _body = new(1024);
    private readonly List<ReadOnlyMemory<byte>> _data = [];
    private EncodedMessage _last;

    public void Send(OsdId to, PgMessage message)
    {
        if (!ReferenceEquals(message, _last.Message))
        {
            _body.ResetWrittenCount();
            _data.Clear();
            PgMessageCodec.Encode(message, _body, _data);
            _last = new EncodedMessage(message, _body.WrittenSpan.ToArray(), [.. _data]);
        }

        var frame = new PgMessageFrame(message.Pg, services.Whoami, message.Epoch, _last.Body, _last.Data)
        {
            Trace = tracer.GetTraceParent(message),
        };
        IDisposable? dataOwners = buffers.Retain(_last.Data);
        services.Peers.Send(to, frame, dataOwners);
    }

    /// <summary>
    /// Clears the cached message, because its data may now be released. The effect runner calls this after it has
    /// executed all effects of an input.
    /// </summary>
    public void ClearLastMessage() => _last = default;

    private readonly record struct EncodedMessage(
        PgMessage? Message,
        ReadOnlyMemory<byte> Body,
        ReadOnlyMemory<byte>[] Data
    );
}
