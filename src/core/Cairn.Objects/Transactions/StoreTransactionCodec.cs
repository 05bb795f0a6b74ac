using System.Buffers;
using Cairn.Objects.Binary;

namespace Cairn.Objects.Transactions;

/// <summary>
/// Encodes a store transaction as a header with all operations, followed by the data of the writes in order. The data
/// stays in the caller's buffers, so that it reaches the socket or disk without being copied. Replication and the
/// store's WAL both use this format.
/// </summary>
/// <remarks>
/// The header contains the version (1), the number of operations, and the tag and fields of each
/// (<see cref="StoreOpTag"/>). Each object id is written once: index 0 is followed by a new id, and index n refers to
/// the n-th id. For a write, the header contains only the length of the data. Numbers are LEB128 varints.
/// </remarks>
public static class StoreTransactionCodec
{
    private const byte Version = 1;

    /// <summary>A sanity limit for decoding. No OSD transaction has this many operations.</summary>
    private const int MaxOps = 1 << 20;

    /// <summary>
    /// Writes the header and, if <paramref name="payload"/> is not null, adds the data buffers of the writes to it in
    /// order.
    /// </summary>
    public static void Encode(
        StoreTransaction transaction,
        IBufferWriter<byte> header,
        ICollection<ReadOnlyMemory<byte>>? payload
    )
    {
        var writer = new ByteWriter(header);
        writer.WriteByte(Version);
        writer.WriteVarUInt((ulong)transaction.Ops.Count);
        var encoder = new StoreOpEncoder();
        foreach (StoreOp op in transaction)
        {
            encoder.Encode(op, writer);
            if (op is WriteData write && !write.Data.IsEmpty)
            {
                payload?.Add(write.Data);
            }
        }
    }

    /// <summary>Decodes the output of <see cref="Encode"/>.</summary>
    /// <param name="payload">The data of all writes, contiguous. The transaction's writes are slices of it.</param>
    /// <exception cref="MalformedDataException">
    /// The header or payload is truncated, too long, or otherwise invalid.
    /// </exception>
    public static StoreTransaction Decode(ReadOnlySpan<byte> header, ReadOnlyMemory<byte> payload)
    {
        ReadOnlyMemory<byte> unreadPayload = payload;
        StoreTransaction transaction = Decode(header, TakeNextWriteData);
        if (!unreadPayload.IsEmpty)
        {
            throw new MalformedDataException($"{unreadPayload.Length} unexpected trailing byte(s) in the payload");
        }

        return transaction;

        ReadOnlyMemory<byte> TakeNextWriteData(int length)
        {
            if (length > unreadPayload.Length)
            {
                throw new MalformedDataException(
                    $"truncated payload: a write needs {length} byte(s), but only {unreadPayload.Length} remain"
                );
            }

            ReadOnlyMemory<byte> data = unreadPayload[..length];
            unreadPayload = unreadPayload[length..];
            return data;
        }
    }

    /// <summary>
    /// Decodes a transaction whose data is stored elsewhere. <paramref name="data"/> returns the next write's data,
    /// given its length.
    /// </summary>
    /// <exception cref="MalformedDataException">The header is truncated, too long, or otherwise invalid.</exception>
    public static StoreTransaction Decode(ReadOnlySpan<byte> header, Func<int, ReadOnlyMemory<byte>> data)
    {
        var reader = new ByteReader(header);
        byte version = reader.ReadByte();
        if (version != Version)
        {
            throw new MalformedDataException(
                $"unsupported store transaction version {version}; this release supports version {Version}"
            );
        }

        int count = reader.ReadCount(MaxOps);
        var decoder = new StoreOpDecoder(data);
        var transaction = new StoreTransaction();
        for (int i = 0; i < count; i++)
        {
            transaction.Add(decoder.Decode(ref reader));
        }

        reader.EnsureFullyConsumed();
        return transaction;
    }
}
