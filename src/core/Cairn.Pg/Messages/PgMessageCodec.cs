using System.Buffers;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Pg.Backends.Erasure;
using Cairn.Pg.Log;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Messages;

/// <summary>
/// Encodes messages between the replicas of a PG as a header followed by object data. The data stays in the sender's buffers, in order, so
/// that it passes from socket to disk without being copied.
/// </summary>
/// <remarks>The header contains the version, tag, PG and epoch, then the fields in order. Numbers are LEB128 varints.</remarks>
public static class PgMessageCodec
{
    private const byte Version = 1;

    public static void Encode(PgMessage message, IBufferWriter<byte> header, ICollection<ReadOnlyMemory<byte>> payload)
    {
        var writer = new ByteWriter(header);
        writer.WriteByte(Version);
        writer.WriteByte((byte)PgMessageEncoder.GetTag(message));
        writer.WriteVarInt(message.Pg.Pool);
        writer.WriteVarUInt(message.Pg.ShardedSeed);
        if (message.Pg.Shard.IsValid)
        {
            ShardMessageCodec.WriteHeader(writer, message);
        }

        writer.WriteVarUInt(message.Epoch.Value);
        if (!ShardMessageCodec.TryEncode(message, writer, payload))
        {
            PgMessageEncoder.Encode(message, writer, header, payload);
        }
    }

    /// <summary>
    /// Encodes the fields that older releases do not know. They are kept outside the header, because those releases reject trailing bytes
    /// in it. They are the sender's protocol version (<see cref="PgProtocol"/>), the details of each log entry in order, the senders of the
    /// dups, and any other fields added since. Most messages have none.
    /// </summary>
    public static void EncodeExtensions(PgMessage message, IBufferWriter<byte> details)
    {
        LogSegment? log = GetLog(message);
        if (log is null && message is not (RepOp or PgNotify or PgActivateAck or Pull or Push))
        {
            return;
        }

        var writer = new ByteWriter(details);
        writer.WriteVarUInt(PgProtocol.Newest);
        if (message is RepOp op)
        {
            LogEntryExtensionCodec.Write(writer, op.Entry);
            if (op.Have is { } have)
            {
                PgCodec.Write(writer, have);
            }
        }
        else if (message is Pull pull)
        {
            PgCodec.Write(writer, pull.Since);
        }
        else if (message is Push push)
        {
            LogEntryExtensionCodec.Write(writer, push.Extents);
            PgCodec.Write(writer, push.Newest);
            LogEntryExtensionCodec.WriteKeys(writer, push.RemovedOmapKeys);
        }
        else if (log is not null)
        {
            foreach (LogEntry entry in log.Entries)
            {
                LogEntryExtensionCodec.Write(writer, entry);
            }

            foreach (DupEntry dup in log.Dups)
            {
                writer.WriteUInt32(dup.Request.Sender);
            }

            foreach ((int index, DupEntry dup) in log.Dups.Index().Where(static d => d.Item.Results is not null))
            {
                LogEntryExtensionCodec.WriteResults(writer, dup.Results);
                writer.WriteVarUInt((ulong)index);
            }
        }
    }

    /// <param name="payload">The contiguous data after the header. The message's data are slices of it.</param>
    /// <param name="details">Empty if an older release sent the message.</param>
    /// <exception cref="MalformedDataException">The header or payload is truncated, too long, or otherwise invalid.</exception>
    public static PgMessage Decode(ReadOnlySpan<byte> header, ReadOnlyMemory<byte> payload, ReadOnlySpan<byte> details = default)
    {
        var reader = new ByteReader(header);
        byte version = reader.ReadByte();
        if (version != Version)
        {
            throw new MalformedDataException($"unsupported PG message version {version}; this release supports version {Version}");
        }

        byte tag = reader.ReadByte();
        Maps.PgId pg = PgCodec.ReadPgId(ref reader);
        ShardMessageCodec.Header? shardHeader = pg.Shard.IsValid ? ShardMessageCodec.ReadHeader(ref reader) : null;
        Maps.Epoch epoch = PgCodec.ReadEpoch(ref reader);
        var detailsReader = new ByteReader(details);
        uint protocolVersion = details.IsEmpty ? 0 : detailsReader.ReadVarUInt32();
        PgMessage message = (shardHeader is null ? null : ShardMessageCodec.TryDecode((PgMessageTag)tag, pg, epoch, ref reader, payload))
            ?? PgMessageDecoder.Decode((PgMessageTag)tag, pg, epoch, ref reader, header, payload, detailsReader);
        if (message is not RepOp)
        {
            reader.EnsureFullyConsumed(); // For a RepOp, decoding the transaction has checked this.
        }

        message = shardHeader?.ApplyTo(message) ?? message;
        return message is PgNotify or PgActivate or PgActivateAck or Pull ? message with { ProtocolVersion = protocolVersion } : message;
    }

    private static LogSegment? GetLog(PgMessage message) => message switch
    {
        PgActivate activate => activate.Log,
        PgLogReply reply => reply.Log,
        _ => null,
    };
}
