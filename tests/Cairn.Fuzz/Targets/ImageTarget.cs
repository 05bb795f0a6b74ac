using Cairn.Fuzz.Inputs;
using Cairn.Maps.Volumes;
using Cairn.Volumes;
using Cairn.Volumes.Transfer;

namespace Cairn.Fuzz.Targets;

/// <summary>
/// The files that are imported into a volume: diffs, raw images, and the foreign formats that are recognized. Every
/// record lies within the volume, and every snapshot gets a valid name.
/// </summary>
internal sealed class ImageTarget : FuzzTarget
{
    private enum Kind
    {
        Diff,
        RawImage,
    }

    public override string Name => "images";

    public override IEnumerable<byte[]> CreateSeeds()
    {
        byte[] data = [1, 2, 3, 4];
        yield return new InputWriter()
            .AddChoice(Kind.Diff)
            .AddRest(RbdDiff.Encode(new DiffHeader("from", "to be renamed", Size: 1 << 20)))
            .AddRest(RbdDiff.Encode(new DiffRecord(4096, data.Length, data)))
            .AddRest(data)
            .AddRest(RbdDiff.Encode(new DiffRecord(8192, 4096, Data: null)))
            .AddByte(RbdDiff.Tag.End)
            .ToArray();
        yield return new InputWriter().AddChoice(Kind.RawImage).AddUInt16(0).AddRest(new byte[600]).ToArray();
    }

    protected override bool Parse(InputReader input)
    {
        try
        {
            Task reading = input.ReadChoice<Kind>() == Kind.Diff ? ReadDiffAsync(input) : ReadRawImageAsync(input);
            reading.GetAwaiter().GetResult();
            return true;
        }
        catch (VolumeException)
        {
            return false;
        }
    }

    private static async Task ReadDiffAsync(InputReader input)
    {
        RbdDiffReader reader = new(new MemoryStream(input.ReadRest()));
        DiffHeader header = await reader.ReadHeaderAsync(CancellationToken.None);
        CheckSnapshotName(header.From);
        CheckSnapshotName(header.To);

        await foreach (DiffRecord record in reader.ReadRecordsAsync(CancellationToken.None))
        {
            CheckRecord(record, header.Size);
        }
    }

    private static async Task ReadRawImageAsync(InputReader input)
    {
        // A size of zero stands for an import without --size.
        ushort size = input.ReadUInt16();
        VolumeImportOptions options = new() { Size = size == 0 ? null : size };
        byte[] image = input.ReadRest();
        RawImageReader reader = await RawImageReader.OpenAsync(
            new MemoryStream(image),
            options,
            CancellationToken.None
        );

        List<ReadOnlyMemory<byte>> parts = [];
        await foreach (DiffRecord record in reader.ReadRecordsAsync(CancellationToken.None))
        {
            CheckRecord(record, reader.Size);
            parts.Add(record.Data!.Value);
        }

        Require(Payloads.Join(parts).SequenceEqual(image), "the imported data differs from the image");
    }

    private static void CheckSnapshotName(string? name)
    {
        if (name is not null)
        {
            string? error = VolumeNames.ValidateSnapshot(RbdDiff.MapName(name));
            Require(error is null, $"the snapshot gets an invalid name: {error}");
        }
    }

    private static void CheckRecord(DiffRecord record, long size)
    {
        Int128 end = (Int128)record.Offset + record.Length;
        Require(record.Offset >= 0 && record.Length >= 0 && end <= size, "a record is outside of the volume");
        Require(record.Data is null || record.Data.Value.Length == record.Length, "a record misstates its length");
    }
}
