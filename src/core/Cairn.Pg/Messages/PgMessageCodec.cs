using System.Buffers;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Pg.Backends.Erasure;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Messages;

/// <summary>
/// Encodes messages between the replicas of a PG as a header followed by object data. The data stays in the sender's
/// buffers, in order, so that it passes from socket to disk without being copied.
/// </summary>
/// <remarks>
/// The header contains the version, tag, PG and epoch, then the fields in order. Numbers are LEB128 varints.
/// </remarks>
public static class PgMessageCodec
{
    private const byte Version = 2;

    /// <summary>
    /// Writes a message's fields to the header, and adds the buffers of its object data to the payload.
    /// </summary>
    public static void Encode(PgMessage message, IBufferWriter<byte> header, ICollection<ReadOnlyMemory<byte>> payload)
    {
        var writer = new ByteWriter(header);
        WriteCommonFields(writer, message);

        // Erasure-coded PGs have some messages of their own, and share the others with replicated PGs.
        bool isEncoded = ShardMessageCodec.TryEncode(message, writer, payload);
        if (!isEncoded)
        {
            // The header itself is passed too, because a write's transaction is appended to it by another codec.
            PgMessageEncoder.Encode(message, writer, header, payload);
        }

        if (message is VersionedPgMessage versioned)
        {
            writer.WriteVarUInt(versioned.ProtocolVersion);
        }
    }

    /// <summary>Decodes a message that <see cref="Encode"/> has written.</summary>
    /// <param name="payload">The contiguous data after the header. The message's data are slices of it.</param>
    /// <exception cref="MalformedDataException">
    /// The header or payload is truncated, too long, or otherwise invalid.
    /// </exception>
    public static PgMessage Decode(ReadOnlySpan<byte> header, ReadOnlyMemory<byte> payload)
    {
        var reader = new ByteReader(header);
        ReadAndCheckVersion(ref reader);

        var tag = (PgMessageTag)reader.ReadByte();
        PgId pg = PgCodec.ReadPgId(ref reader);

        // Only erasure-coded PGs have shards. Their extra fields come early in every message, but can be set only at
        // the end, once the message object exists.
        ShardMessageCodec.Header? shardHeader = pg.Shard.IsValid ? ShardMessageCodec.ReadHeader(ref reader) : null;
        Epoch epoch = PgCodec.ReadEpoch(ref reader);

        // TryDecode returns null for a message type that is shared with replicated PGs, which the general decoder
        // reads.
        PgMessage? message = null;
        if (shardHeader is not null)
        {
            message = ShardMessageCodec.TryDecode(tag, pg, epoch, ref reader, payload);
        }

        message ??= PgMessageDecoder.Decode(tag, pg, epoch, ref reader, header, payload);

        // Some message types end with a protocol version, after their own fields.
        if (message is VersionedPgMessage versioned)
        {
            message = versioned with { ProtocolVersion = ReadProtocolVersion(ref reader) };
        }

        // A RepOp ends with its transaction, whose decoder has already checked that no bytes remain.
        if (message is not RepOp)
        {
            reader.EnsureFullyConsumed();
        }

        return shardHeader?.ApplyTo(message) ?? message;
    }

    /// <summary>Writes the fields with which every message begins.</summary>
    private static void WriteCommonFields(ByteWriter writer, PgMessage message)
    {
        writer.WriteByte(Version);
        writer.WriteByte((byte)PgMessageEncoder.GetTag(message));

        // A PG is identified by its pool, and by one number that combines its index in the pool (seed) and its shard.
        writer.WriteVarInt(message.Pg.Pool);
        writer.WriteVarUInt(message.Pg.ShardedSeed);

        // Only erasure-coded PGs have shards, and they add fields to every message.
        if (message.Pg.Shard.IsValid)
        {
            ShardMessageCodec.WriteHeader(writer, message);
        }

        writer.WriteVarUInt(message.Epoch.Value);
    }

    private static void ReadAndCheckVersion(ref ByteReader reader)
    {
        byte version = reader.ReadByte();
        if (version != Version)
        {
            throw new MalformedDataException(
                $"unsupported PG message version {version}; this release supports version {Version}"
            );
        }
    }

    private static uint ReadProtocolVersion(ref ByteReader reader)
    {
        uint version = reader.ReadVarUInt32();
        if (version < PgProtocol.Oldest)
        {
            throw new MalformedDataException(
                $"the peer uses PG protocol version {version}, but this release requires "
                    + $"at least {PgProtocol.Oldest}; upgrade the peer"
            );
        }

        return version;
    }
}
