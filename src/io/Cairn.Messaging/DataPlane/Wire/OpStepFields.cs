using Cairn.Messaging.Wire;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>
/// The fields of an <c>OpStep</c> and their encoding. <see cref="StepCodec"/> defines which of them each step uses. Data is carried in the
/// payload.
/// </summary>
internal record struct OpStepFields(OpStep.Types.Code Code)
{
    public ulong Offset { get; set; }

    public ulong Length { get; set; }

    public ReadOnlyMemory<byte> Data { get; set; }

    public string? Name { get; set; }

    public IReadOnlyList<string>? Keys { get; set; }

    /// <summary>Keys with their values. If set, the step has no other data.</summary>
    public IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>>? Entries { get; set; }

    public bool Exclusive { get; set; }

    public bool FreesSpace { get; set; }

    public Comparison Comparison { get; set; }

    public int Max { get; set; }

    public uint VersionEpoch { get; set; }

    public ulong Version { get; set; }

    public ObjectId? After { get; set; }

    public ulong? Since { get; set; }

    /// <summary>The snapshot, or null for the head.</summary>
    public ulong? Snapshot { get; set; }

    public readonly void Write(ProtoWriter writer, int field, long pool, List<ReadOnlyMemory<byte>> payload)
    {
        int mark = writer.BeginMessage(field);
        writer.WriteVarint(StepField.Code, (ulong)Code);
        writer.WriteVarint(StepField.Offset, Offset);
        writer.WriteVarint(StepField.Length, Length);
        if (Data.Length > 0)
        {
            writer.WriteVarint(StepField.DataLength, (ulong)Data.Length);
            payload.Add(Data);
        }

        if (Name is not null)
        {
            writer.WriteStringWithPresence(StepField.Name, Name);
        }

        if (Entries is not null)
        {
            KeyValueCodec.Write(writer, StepField.DataLength, StepField.Keys, StepField.ValueLengths, Entries, payload);
        }

        IReadOnlyList<string> keys = Keys ?? [];
        for (int i = 0; i < keys.Count; i++)
        {
            writer.WriteStringWithPresence(StepField.Keys, keys[i]);
        }

        writer.WriteBool(StepField.Exclusive, Exclusive);
        writer.WriteVarint(StepField.Comparison, (ulong)Comparison);
        writer.WriteVarint(StepField.Max, (ulong)Max);
        writer.WriteVarint(StepField.VersionEpoch, VersionEpoch);
        writer.WriteVarint(StepField.Version, Version);
        if (After is not null)
        {
            ObjectNameCodec.Write(writer, StepField.After, After, pool);
        }

        if (Since is { } since)
        {
            writer.WriteFixed64WithPresence(StepField.Since, since);
        }

        if (Snapshot is { } snapshot)
        {
            writer.WriteFixed64WithPresence(StepField.Snapshot, snapshot);
        }

        writer.WriteBool(StepField.FreesSpace, FreesSpace);
        writer.EndMessage(mark);
    }

    public static OpStepFields Read(ReadOnlySpan<byte> bytes, long pool, ref PayloadCursor payload)
    {
        OpStepFields fields = default;
        int dataLength = 0;
        List<string>? keys = null;
        List<int>? valueLengths = null;
        ProtoReader reader = new(bytes);
        while (reader.MoveNext())
        {
            switch (reader.Field)
            {
                case StepField.Code:
                    fields.Code = (OpStep.Types.Code)reader.ReadBoundedInt32();
                    break;
                case StepField.Offset:
                    fields.Offset = reader.ReadVarint();
                    break;
                case StepField.Length:
                    fields.Length = reader.ReadVarint();
                    break;
                case StepField.DataLength:
                    dataLength = reader.ReadBoundedInt32();
                    break;
                case StepField.Name:
                    fields.Name = reader.ReadString();
                    break;
                case StepField.Keys:
                    (keys ??= []).Add(reader.ReadString());
                    break;
                case StepField.ValueLengths:
                    reader.ReadRepeated(valueLengths ??= []);
                    break;
                case StepField.Exclusive:
                    fields.Exclusive = reader.ReadVarint() != 0;
                    break;
                case StepField.Comparison:
                    fields.Comparison = (Comparison)reader.ReadBoundedInt32((int)Comparison.LessOrEqual);
                    break;
                case StepField.Max:
                    fields.Max = reader.ReadBoundedInt32();
                    break;
                case StepField.VersionEpoch:
                    fields.VersionEpoch = reader.ReadUInt32();
                    break;
                case StepField.Version:
                    fields.Version = reader.ReadVarint();
                    break;
                case StepField.After:
                    fields.After = ObjectNameCodec.Read(reader.ReadBytes(), pool);
                    break;
                case StepField.Since:
                    fields.Since = reader.ReadFixed64();
                    break;
                case StepField.Snapshot:
                    fields.Snapshot = reader.ReadFixed64();
                    break;
                case StepField.FreesSpace:
                    fields.FreesSpace = reader.ReadVarint() != 0;
                    break;
                default:
                    reader.Skip();
                    break;
            }
        }

        fields.ReadPayload(keys, valueLengths, dataLength, ref payload);
        return fields;
    }

    private void ReadPayload(List<string>? keys, List<int>? valueLengths, int dataLength, ref PayloadCursor payload)
    {
        Keys = keys;
        if (valueLengths is not null)
        {
            Entries = KeyValueCodec.Read(keys ?? [], valueLengths, dataLength, ref payload);
        }
        else
        {
            Data = payload.Take(dataLength);
        }
    }
}
