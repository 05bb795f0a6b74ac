using System.Text;

namespace Cairn.Simulation.Volumes;

/// <summary>A raw image or a diff, decoded independently of the product.</summary>
/// <param name="Size">The size of the volume in blocks.</param>
/// <param name="Tags">The content of each block, or null where a diff leaves it unchanged.</param>
/// <param name="From">The name of a diff's base snapshot, if it has one.</param>
internal sealed record ImageFile(byte[] Bytes, bool IsDiff, int Size, long?[] Tags, string? From = null)
{
    public static ImageFile FromRaw(byte[] bytes) =>
        new(bytes, IsDiff: false, Blocks.Count(bytes.Length), [.. Blocks.Decode(bytes).Select(static t => (long?)t)]);

    public static ImageFile FromDiff(byte[] bytes)
    {
        using BinaryReader reader = new(new MemoryStream(bytes));
        reader.ReadBytes("rbd diff v1\n".Length);
        ImageFile diff = new(bytes, IsDiff: true, 0, new long?[Blocks.Max]);
        for (char tag; (tag = (char)reader.ReadByte()) != 'e'; )
        {
            if (tag is 'f' or 't')
            {
                string name = Encoding.UTF8.GetString(reader.ReadBytes(reader.ReadInt32()));
                diff = tag == 'f' ? diff with { From = name } : diff;
            }
            else if (tag == 's')
            {
                diff = diff with { Size = Blocks.Count(reader.ReadInt64()) };
            }
            else
            {
                (long offset, int length) = (reader.ReadInt64(), (int)reader.ReadInt64());
                diff.Put(offset, tag == 'w' ? reader.ReadBytes(length) : new byte[length]);
            }
        }

        return diff;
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
