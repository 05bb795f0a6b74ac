using System.Buffers;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Operations;
using Cairn.Pg.Storage;
using Google.Protobuf;

namespace Cairn.Pg.Clients;

/// <summary>Encodes the results of a write for the PG log, so that a resend gets them too.</summary>
internal static class LoggedResultCodec
{
    /// <summary>
    /// An OSD tracks several hundred thousand requests. Source: Ceph, <c>osd_max_write_op_reply_len</c> of 64.
    /// </summary>
    private const int MaxBytes = 128;

    private const byte HasStat = 1,
        HasMore = 2;

    /// <returns>Null if no step has a result, or if the results are too large.</returns>
    public static ByteString? TryEncode(IReadOnlyList<StepResult> results)
    {
        if (
            results is [var only]
                ? ReferenceEquals(only, StepResult.Done)
                : results.All(static r => ReferenceEquals(r, StepResult.Done))
        )
        {
            return null;
        }

        if (
            results.Sum(static r => r.Data.Length + r.Values.Sum(static v => 1L + v.Key.Length + v.Value.Length))
            > MaxBytes
        )
        {
            return null;
        }

        ArrayBufferWriter<byte> bytes = new();
        var writer = new ByteWriter(bytes);
        writer.WriteVarUInt((ulong)results.Count);
        foreach (
            (int index, StepResult result) in results
                .Index()
                .Where(static r => !ReferenceEquals(r.Item, StepResult.Done))
        )
        {
            writer.WriteVarUInt((ulong)index);
            writer.WriteByte((byte)((result.Stat is null ? 0 : HasStat) | (result.More ? HasMore : 0)));
            writer.WriteBytes(result.Data.Span);
            writer.WriteVarUInt((ulong)result.Values.Count);
            foreach ((string key, ReadOnlyMemory<byte> value) in result.Values)
            {
                writer.WriteOmapKey(key);
                writer.WriteBytes(value.Span);
            }

            if (result.Stat is { } stat)
            {
                writer.WriteVarUInt(stat.Size);
                PgCodec.Write(writer, stat.Version);
                writer.WriteVarInt(stat.ModifiedUnixMs);
            }
        }

        return bytes.WrittenCount <= MaxBytes ? ByteString.CopyFrom(bytes.WrittenSpan) : null;
    }

    public static StepResult[] Decode(ByteString bytes)
    {
        var reader = new ByteReader(bytes.Span);
        StepResult[] results = [.. Enumerable.Repeat(StepResult.Done, reader.ReadCount(ObjectLimits.MaxSteps))];
        while (reader.Remaining > 0)
        {
            (int index, byte flags, byte[] data) = (
                reader.ReadCount(results.Length - 1),
                reader.ReadByte(),
                reader.ReadBytes().ToArray()
            );
            var values = new KeyValuePair<string, ReadOnlyMemory<byte>>[reader.ReadCount(MaxBytes)];
            for (int i = 0; i < values.Length; i++)
            {
                values[i] = new(reader.ReadOmapKey(), reader.ReadBytes().ToArray());
            }

            results[index] = new StepResult(OpStatus.Ok)
            {
                Data = data,
                Values = values,
                More = (flags & HasMore) != 0,
                Stat =
                    (flags & HasStat) == 0
                        ? null
                        : new(reader.ReadVarUInt(), PgCodec.ReadEversion(ref reader), reader.ReadVarInt()),
            };
        }

        return results;
    }
}
