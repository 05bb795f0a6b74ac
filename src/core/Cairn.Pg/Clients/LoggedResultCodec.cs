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
    /// The limit is small because an OSD tracks several hundred thousand requests. Source: Ceph,
    /// <c>osd_max_write_op_reply_len</c> of 64.
    /// </summary>
    private const int MaxBytes = 128;

    private const byte HasStat = 1;
    private const byte HasMore = 2;

    /// <summary>Encodes the number of steps, and then the index and result of each step that has a result.</summary>
    /// <returns>Null if no step has a result, or if the results are too large.</returns>
    public static ByteString? TryEncode(IReadOnlyList<StepResult> results)
    {
        // A lower bound on the size rules out large results before they are encoded. The exact size is checked at the
        // end.
        if (!HasAnyResult(results) || results.Sum(GetMinEncodedBytes) > MaxBytes)
        {
            return null;
        }

        ArrayBufferWriter<byte> bytes = new();
        var writer = new ByteWriter(bytes);
        writer.WriteVarUInt((ulong)results.Count);
        for (int i = 0; i < results.Count; i++)
        {
            if (HasResult(results[i]))
            {
                writer.WriteVarUInt((ulong)i);
                WriteResult(writer, results[i]);
            }
        }

        return bytes.WrittenCount <= MaxBytes ? ByteString.CopyFrom(bytes.WrittenSpan) : null;
    }

    public static StepResult[] Decode(ByteString bytes)
    {
        var reader = new ByteReader(bytes.Span);
        int stepCount = reader.ReadCount(ObjectLimits.MaxSteps);
        StepResult[] results = [.. Enumerable.Repeat(StepResult.Done, stepCount)];
        while (reader.Remaining > 0)
        {
            int index = reader.ReadCount(stepCount - 1);
            results[index] = ReadResult(ref reader);
        }

        return results;
    }

    private static bool HasAnyResult(IReadOnlyList<StepResult> results)
    {
        for (int i = 0; i < results.Count; i++)
        {
            if (HasResult(results[i]))
            {
                return true;
            }
        }

        return false;
    }

    private static bool HasResult(StepResult result) => !ReferenceEquals(result, StepResult.Done);

    private static long GetMinEncodedBytes(StepResult result) =>
        result.Data.Length + result.Values.Sum(static entry => 1L + entry.Key.Length + entry.Value.Length);

    /// <summary>Writes one step's result: flags, data, key-value pairs, and the stat if there is one.</summary>
    private static void WriteResult(ByteWriter writer, StepResult result)
    {
        int statFlag = result.Stat is null ? 0 : HasStat;
        int moreFlag = result.More ? HasMore : 0;
        writer.WriteByte((byte)(statFlag | moreFlag));
        writer.WriteBytes(result.Data.Span);

        writer.WriteVarUInt((ulong)result.Values.Count);
        foreach ((string key, ReadOnlyMemory<byte> value) in result.Values)
        {
            writer.WriteOmapKey(key);
            writer.WriteBytes(value.Span);
        }

        if (result.Stat is ObjectStat stat)
        {
            writer.WriteVarUInt(stat.Size);
            PgCodec.Write(writer, stat.Version);
            writer.WriteVarInt(stat.ModifiedUnixMs);
        }
    }

    /// <summary>Reads what <see cref="WriteResult"/> has written.</summary>
    private static StepResult ReadResult(ref ByteReader reader)
    {
        byte flags = reader.ReadByte();
        byte[] data = reader.ReadBytes().ToArray();

        int valueCount = reader.ReadCount(MaxBytes);
        var values = new KeyValuePair<string, ReadOnlyMemory<byte>>[valueCount];
        for (int i = 0; i < values.Length; i++)
        {
            string key = reader.ReadOmapKey();
            byte[] value = reader.ReadBytes().ToArray();
            values[i] = new(key, value);
        }

        ObjectStat? stat = null;
        if ((flags & HasStat) != 0)
        {
            ulong size = reader.ReadVarUInt();
            Eversion version = PgCodec.ReadEversion(ref reader);
            long modifiedUnixMs = reader.ReadVarInt();
            stat = new ObjectStat(size, version, modifiedUnixMs);
        }

        return new StepResult(OpStatus.Ok)
        {
            Data = data,
            Values = values,
            More = (flags & HasMore) != 0,
            Stat = stat,
        };
    }
}
