using Cairn.Messaging.Wire;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>
/// The fields of an <c>OpStep</c> and their encoding. <see cref="StepCodec"/> defines which of them each step uses.
/// Data is carried in the payload.
/// </summary>
internal record struct OpStepFields(OpStep.Types.Code Code)
{
    private static readonly KeyValueCodec.FieldNumbers EntryFields = new(
        DataLength: StepField.DataLength,
        Keys: StepField.Keys,
        BinaryKeys: StepField.BinaryKeys,
        ValueLengths: StepField.ValueLengths
    );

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

    public ulong Lease { get; set; }

    public bool Reverse { get; set; }

    public bool KeysOnly { get; set; }

    public long Delta { get; set; }

    public int Algorithm { get; set; }

    public ulong Seed { get; set; }

    /// <summary>Writes the step as a nested message, and adds its data to the payload's parts.</summary>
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
            writer.WriteKeys(StepField.Name, StepField.BinaryName, [Name]);
        }

        if (Entries is not null)
        {
            KeyValueCodec.Write(writer, EntryFields, Entries, payload);
        }

        if (Keys is not null)
        {
            writer.WriteKeys(StepField.Keys, StepField.BinaryKeys, Keys);
        }

        WriteOptions(writer, pool);
        writer.EndMessage(mark);
    }

    /// <summary>Writes the fields that only some kinds of step use. Those with default values are omitted.</summary>
    private readonly void WriteOptions(ProtoWriter writer, long pool)
    {
        writer.WriteBool(StepField.Exclusive, Exclusive);
        writer.WriteVarint(StepField.Comparison, (ulong)Comparison);
        writer.WriteVarint(StepField.Max, (ulong)Max);
        writer.WriteVarint(StepField.VersionEpoch, VersionEpoch);
        writer.WriteVarint(StepField.Version, Version);
        if (After is not null)
        {
            ObjectNameCodec.Write(writer, StepField.After, After, pool);
        }

        if (Since.HasValue)
        {
            writer.WriteFixed64WithPresence(StepField.Since, Since.Value);
        }

        if (Snapshot.HasValue)
        {
            writer.WriteFixed64WithPresence(StepField.Snapshot, Snapshot.Value);
        }

        writer.WriteBool(StepField.FreesSpace, FreesSpace);
        writer.WriteFixed64(StepField.Lease, Lease);
        writer.WriteBool(StepField.Reverse, Reverse);
        writer.WriteBool(StepField.KeysOnly, KeysOnly);
        writer.WriteVarint(StepField.Delta, (ulong)Delta);
        writer.WriteVarint(StepField.Algorithm, (ulong)Algorithm);
        writer.WriteVarint(StepField.Seed, Seed);
    }

    /// <summary>Reads a step, and takes its data from the payload.</summary>
    public static OpStepFields Read(ReadOnlySpan<byte> bytes, long pool, ref PayloadCursor payload)
    {
        OpStepFields fields = default;

        // These fields describe the step's part of the payload, which is taken once all of them are known.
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
                    keys ??= [];
                    keys.Add(reader.ReadString());
                    break;
                case StepField.BinaryKeys:
                    keys ??= [];
                    keys.Add(OmapKeyEncoding.GetString(reader.ReadBytes()));
                    break;
                case StepField.ValueLengths:
                    valueLengths ??= [];
                    reader.ReadRepeated(valueLengths);
                    break;
                default:
                    fields.ReadOption(ref reader, pool);
                    break;
            }
        }

        fields.ReadPayload(keys, valueLengths, dataLength, ref payload);
        return fields;
    }

    /// <summary>
    /// Reads the current field if it is one that only some kinds of step use, and skips it if it is unknown.
    /// </summary>
    private void ReadOption(ref ProtoReader reader, long pool)
    {
        switch (reader.Field)
        {
            case StepField.Exclusive:
                Exclusive = reader.ReadVarint() != 0;
                break;
            case StepField.Comparison:
                Comparison = (Comparison)reader.ReadBoundedInt32((int)Comparison.LessOrEqual);
                break;
            case StepField.Max:
                Max = reader.ReadBoundedInt32();
                break;
            case StepField.VersionEpoch:
                VersionEpoch = reader.ReadUInt32();
                break;
            case StepField.Version:
                Version = reader.ReadVarint();
                break;
            case StepField.After:
                After = ObjectNameCodec.Read(reader.ReadBytes(), pool);
                break;
            case StepField.Since:
                Since = reader.ReadFixed64();
                break;
            case StepField.Snapshot:
                Snapshot = reader.ReadFixed64();
                break;
            case StepField.FreesSpace:
                FreesSpace = reader.ReadVarint() != 0;
                break;
            case StepField.BinaryName:
                Name = OmapKeyEncoding.GetString(reader.ReadBytes());
                break;
            case StepField.Lease:
                Lease = reader.ReadFixed64();
                break;
            case StepField.Reverse:
                Reverse = reader.ReadVarint() != 0;
                break;
            case StepField.KeysOnly:
                KeysOnly = reader.ReadVarint() != 0;
                break;
            case StepField.Delta:
                Delta = (long)reader.ReadVarint();
                break;
            case StepField.Algorithm:
                Algorithm = reader.ReadBoundedInt32();
                break;
            case StepField.Seed:
                Seed = reader.ReadVarint();
                break;
            default:
                reader.Skip();
                break;
        }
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
