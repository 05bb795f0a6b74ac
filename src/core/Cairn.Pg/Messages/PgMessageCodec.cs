using System.Buffers;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Pg.Log;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Messages;

/// <summary>
/// Messages between copies of a PG as bytes: a header, and behind it object data as the sender's own buffers, in order, so that they go
/// from socket to disk without a copy.
/// </summary>
/// <remarks>Header: version, tag, PG, epoch, then the fields in order. Numbers are LEB128 varints.</remarks>
public static class PgMessageCodec
{
    private const byte Version = 1;

    public static void Encode(PgMessage message, IBufferWriter<byte> header, ICollection<ReadOnlyMemory<byte>> payload)
    {
        var writer = new ByteWriter(header);
        writer.Byte(Version);
        writer.Byte((byte)PgMessageEncoder.TagOf(message));
        writer.VarInt(message.Pg.Pool);
        writer.VarUInt(message.Pg.Seed);
        writer.VarUInt(message.Epoch.Value);
        PgMessageEncoder.Encode(message, writer, header, payload);
    }

    /// <summary>
    /// What older programs know nothing of, apart from the header, which they read to its last byte: what the sender's program understands
    /// (<see cref="PgProtocol"/>), then the details of each log entry in order, the senders of the requests behind them, and what else has
    /// come to the message. Of most messages there is nothing.
    /// </summary>
    public static void EncodeDetails(PgMessage message, IBufferWriter<byte> details)
    {
        LogSegment? log = LogOf(message);
        if (log is null && message is not (RepOp or PgNotify or PgActivateAck or Pull or Push))
        {
            return;
        }

        var writer = new ByteWriter(details);
        writer.VarUInt(PgProtocol.Newest);
        if (message is RepOp op)
        {
            EntryDetails.Write(writer, op.Entry);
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
            EntryDetails.Write(writer, push.Extents);
            if (push.Newest != Eversion.Zero)
            {
                PgCodec.Write(writer, push.Newest);
            }
        }
        else if (log is not null)
        {
            foreach (LogEntry entry in log.Entries)
            {
                EntryDetails.Write(writer, entry);
            }

            foreach (DupEntry dup in log.Dups)
            {
                writer.UInt32(dup.Request.Sender);
            }
        }
    }

    /// <param name="payload">The contiguous data after the header. The message's data are slices of it.</param>
    /// <param name="details">Empty if an older release sent the message.</param>
    /// <exception cref="MalformedDataException">The header or payload is cut short, too long, or otherwise invalid.</exception>
    public static PgMessage Decode(ReadOnlySpan<byte> header, ReadOnlyMemory<byte> payload, ReadOnlySpan<byte> details = default)
    {
        var reader = new ByteReader(header);
        byte version = reader.Byte();
        if (version != Version)
        {
            throw new MalformedDataException($"PG message of version {version}; this program reads version {Version}");
        }

        byte tag = reader.Byte();
        Maps.PgId pg = PgCodec.ReadPgId(ref reader);
        Maps.Epoch epoch = PgCodec.ReadEpoch(ref reader);
        var detailsReader = new ByteReader(details);
        uint knows = details.IsEmpty ? 0 : detailsReader.VarUInt32();
        PgMessage message = PgMessageDecoder.Decode((PgMessageTag)tag, pg, epoch, ref reader, header, payload, detailsReader);
        if (message is not RepOp)
        {
            reader.RequireEnd(); // For a RepOp, decoding the transaction has checked this.
        }

        return message is PgNotify or PgActivateAck ? message with { Knows = knows } : message;
    }

    private static LogSegment? LogOf(PgMessage message) => message switch
    {
        PgActivate activate => activate.Log,
        PgLogReply reply => reply.Log,
        _ => null,
    };
}
