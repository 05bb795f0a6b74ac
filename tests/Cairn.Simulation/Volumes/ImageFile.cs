using System.Text;

namespace Cairn.Simulation.Volumes;

/// <summary>A raw image or a diff, decoded independently of the product.</summary>
/// <param name="Size">The size of the volume in blocks.</param>
/// <param name="Tags">The content of each block, or null where a diff leaves it unchanged.</param>
/// <param name="From">The name of a diff's base snapshot, if it has one.</param>
internal sealed record ImageFile(byte[] Bytes, bool IsDiff, int Size, long?[] Tags, string? From = null)
{
    private const string DiffHeader = "rbd diff v1\n";

    // The first byte of each record in a diff is its type. Any other type is a range of zeros.
    private const char FromSnapshotRecord = 'f';
    private const char ToSnapshotRecord = 't';
    private const char SizeRecord = 's';
    private const char DataRecord = 'w';
    private const char EndRecord = 'e';

    public static ImageFile FromRaw(byte[] bytes)
    {
        long?[] tags = [.. Blocks.Decode(bytes).Select(static tag => (long?)tag)];
        return new ImageFile(bytes, IsDiff: false, Blocks.Count(bytes.Length), tags);
    }

    public static ImageFile FromDiff(byte[] bytes)
    {
        using BinaryReader reader = new(new MemoryStream(bytes));
        reader.ReadBytes(DiffHeader.Length);
        ImageFile diff = new(bytes, IsDiff: true, Size: 0, new long?[Blocks.Max]);
        while (true)
        {
            char type = (char)reader.ReadByte();
            switch (type)
            {
                case EndRecord:
                    return diff;
                case FromSnapshotRecord:
                    diff = diff with { From = ReadName(reader) };
                    break;
                case ToSnapshotRecord:
                    ReadName(reader);
                    break;
                case SizeRecord:
                    diff = diff with { Size = Blocks.Count(reader.ReadInt64()) };
                    break;
                default:
                    long offset = reader.ReadInt64();
                    int length = (int)reader.ReadInt64();
                    byte[] data = type == DataRecord ? reader.ReadBytes(length) : new byte[length];
                    diff.Put(offset, data);
                    break;
            }
        }
    }

    private static string ReadName(BinaryReader reader)
    {
        int length = reader.ReadInt32();
        return Encoding.UTF8.GetString(reader.ReadBytes(length));
    }

    private void Put(long offset, byte[] data)
    {
        if (offset % Blocks.Bytes != 0 || data.Length % Blocks.Bytes != 0)
        {
            throw new InvalidDataException(
                $"the diff has {data.Length} bytes at {offset}, although only whole blocks were written"
            );
        }

        long[] tags = Blocks.Decode(data);
        for (int i = 0; i < tags.Length; i++)
        {
            Tags[Blocks.Count(offset) + i] = tags[i];
        }
    }
}
