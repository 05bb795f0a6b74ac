using Cairn.Messaging.Wire;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>
/// The fields of an <c>OpStep</c>, to and from bytes. <see cref="StepCodec"/> says which of them a step uses. Data goes to the payload.
/// </summary>
internal record struct StepForm(OpStep.Types.Code Code)
{
    public ulong Offset { get; set; }

    public ulong Length { get; set; }

    public ReadOnlyMemory<byte> Data { get; set; }

    public string? Name { get; set; }

    public IReadOnlyList<string>? Keys { get; set; }

    /// <summary>Keys with their values; there is no other data then.</summary>
    public IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>>? Entries { get; set; }

    public bool Exclusive { get; set; }

    public bool MakesRoom { get; set; }

    public Comparison Comparison { get; set; }

    public int Max { get; set; }

    public uint VersionEpoch { get; set; }

    public ulong Version { get; set; }

    public ObjectId? After { get; set; }

    public ulong? Since { get; set; }

    /// <summary>Null: now.</summary>
    public ulong? Snapshot { get; set; }

    public readonly void Write(ProtoWriter writer, int field, long pool, List<ReadOnlyMemory<byte>> payload)
    {
        int mark = writer.Begin(field);
        writer.Varint(StepField.Code, (ulong)Code);
        writer.Varint(StepField.Offset, Offset);
        writer.Varint(StepField.Length, Length);
        if (Data.Length > 0)
        {
            writer.Varint(StepField.DataLength, (ulong)Data.Length);
            payload.Add(Data);
        }

        if (Name is not null)
        {
            writer.TextAlways(StepField.Name, Name);
        }

        if (Entries is not null)
        {
            EntryWriter.Write(writer, StepField.DataLength, StepField.Keys, StepField.ValueLengths, Entries, payload);
        }

        IReadOnlyList<string> keys = Keys ?? [];
        for (int i = 0; i < keys.Count; i++)
        {
            writer.TextAlways(StepField.Keys, keys[i]);
        }

        writer.Flag(StepField.Exclusive, Exclusive);
        writer.Varint(StepField.Comparison, (ulong)Comparison);
        writer.Varint(StepField.Max, (ulong)Max);
        writer.Varint(StepField.VersionEpoch, VersionEpoch);
        writer.Varint(StepField.Version, Version);
        if (After is not null)
        {
            ObjectNameCodec.Write(writer, StepField.After, After, pool);
        }

        if (Since is { } since)
        {
            writer.FixedAlways(StepField.Since, since);
        }

        if (Snapshot is { } snapshot)
        {
            writer.FixedAlways(StepField.Snapshot, snapshot);
        }

        writer.Flag(StepField.MakesRoom, MakesRoom);
        writer.End(mark);
    }

    public static StepForm Read(ReadOnlySpan<byte> bytes, long pool, ref PayloadCursor payload)
    {
        StepForm form = default;
        int dataLength = 0;
        List<string>? keys = null;
        List<int>? valueLengths = null;
        ProtoReader reader = new(bytes);
        while (reader.Next())
        {
            switch (reader.Field)
            {
                case StepField.Code:
                    form.Code = (OpStep.Types.Code)reader.Count();
                    break;
                case StepField.Offset:
                    form.Offset = reader.Varint();
                    break;
                case StepField.Length:
                    form.Length = reader.Varint();
                    break;
                case StepField.DataLength:
                    dataLength = reader.Count();
                    break;
                case StepField.Name:
                    form.Name = reader.Text();
                    break;
                case StepField.Keys:
                    (keys ??= []).Add(reader.Text());
                    break;
                case StepField.ValueLengths:
                    reader.Repeated(valueLengths ??= []);
                    break;
                case StepField.Exclusive:
                    form.Exclusive = reader.Varint() != 0;
                    break;
                case StepField.Comparison:
                    form.Comparison = (Comparison)reader.Count((int)Comparison.LessOrEqual);
                    break;
                case StepField.Max:
                    form.Max = reader.Count();
                    break;
                case StepField.VersionEpoch:
                    form.VersionEpoch = reader.UInt32();
                    break;
                case StepField.Version:
                    form.Version = reader.Varint();
                    break;
                case StepField.After:
                    form.After = ObjectNameCodec.Read(reader.Bytes(), pool);
                    break;
                case StepField.Since:
                    form.Since = reader.Fixed64();
                    break;
                case StepField.Snapshot:
                    form.Snapshot = reader.Fixed64();
                    break;
                case StepField.MakesRoom:
                    form.MakesRoom = reader.Varint() != 0;
                    break;
                default:
                    reader.Skip();
                    break;
            }
        }

        form.SetContent(keys, valueLengths, dataLength, ref payload);
        return form;
    }

    private void SetContent(List<string>? keys, List<int>? valueLengths, int dataLength, ref PayloadCursor payload)
    {
        Keys = keys;
        if (valueLengths is not null)
        {
            Entries = EntryWriter.Join(keys ?? [], valueLengths, dataLength, ref payload);
        }
        else
        {
            Data = payload.Take(dataLength);
        }
    }
}
