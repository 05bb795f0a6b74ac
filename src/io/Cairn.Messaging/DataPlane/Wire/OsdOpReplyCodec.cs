using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using ReplyMessage = Cairn.Messaging.Wire.OsdOpReply;
using ResultMessage = Cairn.Messaging.Wire.StepResult;
using StatMessage = Cairn.Messaging.Wire.Stat;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>Converts between <see cref="OsdOpReply"/> and its message in <c>osd.proto</c>.</summary>
internal static class OsdOpReplyCodec
{
    /// <summary>A reply has no pool of its own, so each object name in it includes its pool.</summary>
    private const long NoDefaultPool = 0;

    private static readonly KeyValueCodec.FieldNumbers ValueFields = new(
        DataLength: ResultMessage.DataLengthFieldNumber,
        Keys: ResultMessage.KeysFieldNumber,
        BinaryKeys: ResultMessage.BinaryKeysFieldNumber,
        ValueLengths: ResultMessage.ValueLengthsFieldNumber
    );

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
        writer.WriteFixed64(ReplyMessage.ClientFieldNumber, reply.Id.Client);
        writer.WriteVarint(ReplyMessage.SequenceFieldNumber, reply.Id.Sequence);
        writer.WriteVarint(ReplyMessage.StatusFieldNumber, (ulong)reply.Status);
        writer.WriteVarint(ReplyMessage.VersionEpochFieldNumber, reply.Version.Epoch.Value);
        writer.WriteVarint(ReplyMessage.VersionFieldNumber, reply.Version.Version);
        writer.WriteString(ReplyMessage.MessageFieldNumber, reply.Message);
        for (int i = 0; i < reply.Results.Count; i++)
        {
            WriteResult(writer, reply.Results[i], payload);
        }

        writer.WriteVarint(ReplyMessage.SnapshotEpochFieldNumber, reply.SnapshotEpoch.Value);
        writer.WriteVarint(ReplyMessage.PositionEpochFieldNumber, reply.Position.Epoch.Value);
        writer.WriteVarint(ReplyMessage.PositionFieldNumber, reply.Position.Version);
        writer.EndMessage(mark);
    }

    /// <summary>
    /// Decodes a reply. Its results reference consecutive parts of the payload, and must use all of it.
    /// </summary>
    public static OsdOpReply Read(ReadOnlySpan<byte> bytes, ReadOnlyMemory<byte> payload)
    {
        ulong client = 0;
        ulong sequence = 0;
        ulong version = 0;
        uint versionEpoch = 0;
        uint snapshotEpoch = 0;
        ulong position = 0;
        uint positionEpoch = 0;
        OpStatus status = OpStatus.Ok;
        string message = "";
        List<StepResult> results = new(capacity: 1);
        PayloadCursor cursor = new(payload);

        ProtoReader reader = new(bytes);
        while (reader.MoveNext())
        {
            switch (reader.Field)
            {
                case ReplyMessage.ClientFieldNumber:
                    client = reader.ReadFixed64();
                    break;
                case ReplyMessage.SequenceFieldNumber:
                    sequence = reader.ReadVarint();
                    break;
                case ReplyMessage.StatusFieldNumber:
                    status = (OpStatus)reader.ReadBoundedInt32();
                    break;
                case ReplyMessage.VersionEpochFieldNumber:
                    versionEpoch = reader.ReadUInt32();
                    break;
                case ReplyMessage.VersionFieldNumber:
                    version = reader.ReadVarint();
                    break;
                case ReplyMessage.MessageFieldNumber:
                    message = reader.ReadString();
                    break;
                case ReplyMessage.ResultsFieldNumber:
                    results.Add(ReadResult(reader.ReadBytes(), ref cursor));
                    break;
                case ReplyMessage.SnapshotEpochFieldNumber:
                    snapshotEpoch = reader.ReadUInt32();
                    break;
                case ReplyMessage.PositionEpochFieldNumber:
                    positionEpoch = reader.ReadUInt32();
                    break;
                case ReplyMessage.PositionFieldNumber:
                    position = reader.ReadVarint();
                    break;
                default:
                    reader.Skip();
                    break;
            }
        }

        cursor.RequireEnd();

        RequestId id = new(client, sequence);
        Eversion objectVersion = new(new Epoch(versionEpoch), version);
        return new OsdOpReply(id, status, objectVersion, results, message)
        {
            SnapshotEpoch = new Epoch(snapshotEpoch),
            Position = new Eversion(new Epoch(positionEpoch), position),
        };
    }

    /// <summary>Writes the result of one step, and adds its values or its data to the payload's parts.</summary>
    private static void WriteResult(ProtoWriter writer, StepResult result, List<ReadOnlyMemory<byte>> payload)
    {
        int mark = writer.BeginMessage(ReplyMessage.ResultsFieldNumber);
        writer.WriteVarint(ResultMessage.StatusFieldNumber, (ulong)result.Status);
        if (result.Values.Count > 0)
        {
            KeyValueCodec.Write(writer, ValueFields, result.Values, payload);
        }
        else if (result.Data.Length > 0)
        {
            writer.WriteVarint(ResultMessage.DataLengthFieldNumber, (ulong)result.Data.Length);
            payload.Add(result.Data);
        }

        if (result.Stat.HasValue)
        {
            WriteStat(writer, result.Stat.Value);
        }

        for (int i = 0; i < result.Objects.Count; i++)
        {
            ObjectNameCodec.Write(writer, ResultMessage.ObjectsFieldNumber, result.Objects[i], NoDefaultPool);
        }

        writer.WriteBool(ResultMessage.MoreFieldNumber, result.More);
        if (result.ListedTo is not null)
        {
            ObjectNameCodec.Write(writer, ResultMessage.NextCursorFieldNumber, result.ListedTo, NoDefaultPool);
        }

        writer.EndMessage(mark);
    }

    private static void WriteStat(ProtoWriter writer, ObjectStat stat)
    {
        int mark = writer.BeginMessage(ResultMessage.StatFieldNumber);
        writer.WriteVarint(StatMessage.SizeFieldNumber, stat.Size);
        writer.WriteVarint(StatMessage.VersionEpochFieldNumber, stat.Version.Epoch.Value);
        writer.WriteVarint(StatMessage.VersionFieldNumber, stat.Version.Version);
        writer.WriteVarint(StatMessage.ModifiedUnixMsFieldNumber, (ulong)stat.ModifiedUnixMs);
        writer.EndMessage(mark);
    }

    /// <summary>Decodes the result of one step, and takes its values or its data from the payload.</summary>
    private static StepResult ReadResult(ReadOnlySpan<byte> bytes, ref PayloadCursor payload)
    {
        OpStatus status = OpStatus.Ok;
        int dataLength = 0;
        List<string>? keys = null;
        List<int>? valueLengths = null;
        ObjectStat? stat = null;
        List<ObjectId>? objects = null;
        ObjectId? listedTo = null;
        bool more = false;

        ProtoReader reader = new(bytes);
        while (reader.MoveNext())
        {
            switch (reader.Field)
            {
                case ResultMessage.StatusFieldNumber:
                    status = (OpStatus)reader.ReadBoundedInt32();
                    break;
                case ResultMessage.DataLengthFieldNumber:
                    dataLength = reader.ReadBoundedInt32();
                    break;
                case ResultMessage.KeysFieldNumber:
                case ResultMessage.BinaryKeysFieldNumber:
                    keys ??= [];
                    keys.Add(OmapKeyEncoding.GetString(reader.ReadBytes()));
                    break;
                case ResultMessage.ValueLengthsFieldNumber:
                    valueLengths ??= [];
                    reader.ReadRepeated(valueLengths);
                    break;
                case ResultMessage.StatFieldNumber:
                    stat = ReadStat(reader.ReadBytes());
                    break;
                case ResultMessage.ObjectsFieldNumber:
                    objects ??= [];
                    objects.Add(ObjectNameCodec.Read(reader.ReadBytes(), NoDefaultPool));
                    break;
                case ResultMessage.MoreFieldNumber:
                    more = reader.ReadVarint() != 0;
                    break;
                case ResultMessage.NextCursorFieldNumber:
                    listedTo = ObjectNameCodec.Read(reader.ReadBytes(), NoDefaultPool);
                    break;
                default:
                    reader.Skip();
                    break;
            }
        }

        // If the result has keys, its part of the payload contains their values.
        if (keys is not null)
        {
            return new StepResult(status)
            {
                Values = KeyValueCodec.Read(keys, valueLengths ?? [], dataLength, ref payload),
                Stat = stat,
                More = more,
            };
        }

        // A plain success is represented by a shared instance, which saves an allocation.
        bool isEmpty = dataLength == 0 && stat is null && objects is null && !more;
        if (isEmpty && status == OpStatus.Ok)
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
        ulong size = 0;
        ulong version = 0;
        uint epoch = 0;
        long modifiedUnixMs = 0;

        ProtoReader reader = new(bytes);
        while (reader.MoveNext())
        {
            switch (reader.Field)
            {
                case StatMessage.SizeFieldNumber:
                    size = reader.ReadVarint();
                    break;
                case StatMessage.VersionEpochFieldNumber:
                    epoch = reader.ReadUInt32();
                    break;
                case StatMessage.VersionFieldNumber:
                    version = reader.ReadVarint();
                    break;
                case StatMessage.ModifiedUnixMsFieldNumber:
                    modifiedUnixMs = (long)reader.ReadVarint();
                    break;
                default:
                    reader.Skip();
                    break;
            }
        }

        return new ObjectStat(size, new Eversion(new Epoch(epoch), version), modifiedUnixMs);
    }
}
