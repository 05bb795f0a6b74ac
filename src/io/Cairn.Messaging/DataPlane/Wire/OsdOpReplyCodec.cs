using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>Converts between <see cref="OsdOpReply"/> and its message in <c>osd.proto</c>.</summary>
internal static class OsdOpReplyCodec
{
    public static int GetPayloadLength(OsdOpReply reply)
    {
        int total = 0;
        for (int i = 0; i < reply.Results.Count; i++)
        {
            StepResult result = reply.Results[i];
            total += result.Data.Length;
            for (int j = 0; j < result.Values.Count; j++)
            {
                total += result.Values[j].Value.Length;
            }
        }

        return total;
    }

    public static void Write(ProtoWriter writer, OsdOpReply reply, List<ReadOnlyMemory<byte>> payload)
    {
        int mark = writer.BeginMessage(HeaderField.OsdOpReply);
        writer.WriteFixed64(1, reply.Id.Client);
        writer.WriteVarint(2, reply.Id.Sequence);
        writer.WriteVarint(3, (ulong)reply.Status);
        writer.WriteVarint(4, reply.Version.Epoch.Value);
        writer.WriteVarint(5, reply.Version.Version);
        writer.WriteString(6, reply.Message);
        for (int i = 0; i < reply.Results.Count; i++)
        {
            WriteResult(writer, reply.Results[i], payload);
        }

        writer.WriteVarint(8, reply.SnapshotEpoch.Value);
        writer.EndMessage(mark);
    }

    public static OsdOpReply Read(ReadOnlySpan<byte> bytes, ReadOnlyMemory<byte> payload)
    {
        ulong client = 0,
            sequence = 0,
            version = 0;
        uint epoch = 0,
            snapshotEpoch = 0;
        OpStatus status = OpStatus.Ok;
        string message = "";
        List<StepResult> results = new(1);
        PayloadCursor cursor = new(payload);
        ProtoReader reader = new(bytes);
        while (reader.MoveNext())
        {
            switch (reader.Field)
            {
                case 1:
                    client = reader.ReadFixed64();
                    break;
                case 2:
                    sequence = reader.ReadVarint();
                    break;
                case 3:
                    status = (OpStatus)reader.ReadBoundedInt32();
                    break;
                case 4:
                    epoch = reader.ReadUInt32();
                    break;
                case 5:
                    version = reader.ReadVarint();
                    break;
                case 6:
                    message = reader.ReadString();
                    break;
                case 7:
                    results.Add(ReadResult(reader.ReadBytes(), ref cursor));
                    break;
                case 8:
                    snapshotEpoch = reader.ReadUInt32();
                    break;
                default:
                    reader.Skip();
                    break;
            }
        }

        cursor.RequireEnd();
        return new OsdOpReply(
            new RequestId(client, sequence),
            status,
            new Eversion(new Epoch(epoch), version),
            results,
            message
        )
        {
            SnapshotEpoch = new Epoch(snapshotEpoch),
        };
    }

    private static void WriteResult(ProtoWriter writer, StepResult result, List<ReadOnlyMemory<byte>> payload)
    {
        int mark = writer.BeginMessage(7);
        writer.WriteVarint(1, (ulong)result.Status);
        if (result.Values.Count > 0)
        {
            KeyValueCodec.Write(writer, 2, (3, 9), 4, result.Values, payload);
        }
        else if (result.Data.Length > 0)
        {
            writer.WriteVarint(2, (ulong)result.Data.Length);
            payload.Add(result.Data);
        }

        if (result.Stat is { } stat)
        {
            int statMark = writer.BeginMessage(5);
            writer.WriteVarint(1, stat.Size);
            writer.WriteVarint(2, stat.Version.Epoch.Value);
            writer.WriteVarint(3, stat.Version.Version);
            writer.WriteVarint(4, (ulong)stat.ModifiedUnixMs);
            writer.EndMessage(statMark);
        }

        for (int i = 0; i < result.Objects.Count; i++)
        {
            ObjectNameCodec.Write(writer, 6, result.Objects[i], 0);
        }

        writer.WriteBool(7, result.More);
        if (result.ListedTo is { } listedTo)
        {
            ObjectNameCodec.Write(writer, 8, listedTo, 0);
        }

        writer.EndMessage(mark);
    }

    private static StepResult ReadResult(ReadOnlySpan<byte> bytes, ref PayloadCursor payload)
    {
        OpStatus status = OpStatus.Ok;
        int dataLength = 0;
        List<string>? keys = null;
        List<int>? lengths = null;
        ObjectStat? stat = null;
        List<ObjectId>? objects = null;
        ObjectId? listedTo = null;
        bool more = false;
        ProtoReader reader = new(bytes);
        while (reader.MoveNext())
        {
            switch (reader.Field)
            {
                case 1:
                    status = (OpStatus)reader.ReadBoundedInt32();
                    break;
                case 2:
                    dataLength = reader.ReadBoundedInt32();
                    break;
                case 3 or 9:
                    (keys ??= []).Add(OmapKeyEncoding.GetString(reader.ReadBytes()));
                    break;
                case 4:
                    reader.ReadRepeated(lengths ??= []);
                    break;
                case 5:
                    stat = ReadStat(reader.ReadBytes());
                    break;
                case 6:
                    (objects ??= []).Add(ObjectNameCodec.Read(reader.ReadBytes(), 0));
                    break;
                case 7:
                    more = reader.ReadVarint() != 0;
                    break;
                case 8:
                    listedTo = ObjectNameCodec.Read(reader.ReadBytes(), 0);
                    break;
                default:
                    reader.Skip();
                    break;
            }
        }

        if (keys is not null)
        {
            return new StepResult(status)
            {
                Values = KeyValueCodec.Read(keys, lengths ?? [], dataLength, ref payload),
                Stat = stat,
                More = more,
            };
        }

        if (dataLength == 0 && status == OpStatus.Ok && stat is null && objects is null && !more)
        {
            return StepResult.Done;
        }

        return new StepResult(status)
        {
            Data = payload.Take(dataLength),
            Stat = stat,
            Objects = objects ?? (IReadOnlyList<ObjectId>)[],
            More = more,
            ListedTo = listedTo,
        };
    }

    private static ObjectStat ReadStat(ReadOnlySpan<byte> bytes)
    {
        ulong size = 0,
            version = 0;
        uint epoch = 0;
        long modified = 0;
        ProtoReader reader = new(bytes);
        while (reader.MoveNext())
        {
            switch (reader.Field)
            {
                case 1:
                    size = reader.ReadVarint();
                    break;
                case 2:
                    epoch = reader.ReadUInt32();
                    break;
                case 3:
                    version = reader.ReadVarint();
                    break;
                case 4:
                    modified = (long)reader.ReadVarint();
                    break;
                default:
                    reader.Skip();
                    break;
            }
        }

        return new ObjectStat(size, new Eversion(new Epoch(epoch), version), modified);
    }
}
