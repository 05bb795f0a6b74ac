namespace Cairn.Volumes.Transfer;

/// <summary>
/// Detects formats that are commonly mistaken for a raw image. Such input is rejected, never converted.
/// </summary>
internal static class ForeignFormats
{
    public const int HeadBytes = 512;

    private const int VdiSignatureOffset = 0x40;

    /// <returns>What the input is and how to import it, or null if it is in no known format.</returns>
    public static string? Describe(ReadOnlySpan<byte> head) =>
        DescribeImageFormat(head) ?? DescribeCompression(head) ?? DescribeRbdStream(head);

    /// <summary>Detects a fixed-size VHD, which is a raw image followed by a footer.</summary>
    /// <inheritdoc cref="Describe"/>
    public static string? DescribeFooter(ReadOnlySpan<byte> lastSector) =>
        lastSector.StartsWith("conectix"u8) ? DescribeImage("vhd", driver: "vpc") : null;

    /// <summary>Recognizes a disk image format by its signature, or returns null.</summary>
    private static string? DescribeImageFormat(ReadOnlySpan<byte> head)
    {
        if (head is [(byte)'Q', (byte)'F', (byte)'I', 0xFB, ..])
        {
            return DescribeImage("qcow2");
        }

        if (head.StartsWith("KDMV"u8) || head.StartsWith("# Disk DescriptorFile"u8))
        {
            return DescribeImage("vmdk");
        }

        if (head.StartsWith("vhdxfile"u8))
        {
            return DescribeImage("vhdx");
        }

        if (head.StartsWith("conectix"u8))
        {
            return DescribeImage("vhd", driver: "vpc");
        }

        if (head.Length > VdiSignatureOffset && head[VdiSignatureOffset..] is [0x7F, 0x10, 0xDA, 0xBE, ..])
        {
            return DescribeImage("vdi");
        }

        if (head.StartsWith("QED\0"u8))
        {
            return DescribeImage("qed");
        }

        if (head.StartsWith("WithoutFreeSpace"u8) || head.StartsWith("WithouFreSpacExt"u8))
        {
            return DescribeImage("parallels");
        }

        return null;
    }

    private static string? DescribeCompression(ReadOnlySpan<byte> head) =>
        head switch
        {
            [(byte)'B', (byte)'Z', (byte)'h', _, 0x31, 0x41, 0x59, 0x26, 0x53, 0x59, ..] => DescribeArchive("bzip2"),
            [0x04, 0x22, 0x4D, 0x18, ..] => DescribeArchive("lz4"),
            [0x1F, 0x8B, 0x08, ..] => DescribeArchive("gzip"),
            [0xFD, (byte)'7', (byte)'z', (byte)'X', (byte)'Z', 0, ..] => DescribeArchive("xz"),
            [0x28, 0xB5, 0x2F, 0xFD, ..] => DescribeArchive("zstd"),
            _ => null,
        };

    private static string? DescribeRbdStream(ReadOnlySpan<byte> head)
    {
        if (head.StartsWith(RbdDiff.Magic.Span))
        {
            return "a diff; apply it with 'cairn volume import-diff'";
        }

        if (head.StartsWith("rbd diff v2\n"u8))
        {
            return "an \"rbd diff v2\" stream; create a version 1 diff with 'rbd export-diff', "
                + "and apply it with 'cairn volume import-diff'";
        }

        if (head.StartsWith("rbd image v2\n"u8))
        {
            return "an \"rbd image v2\" stream; create a raw image with 'rbd export --export-format 1'";
        }

        return null;
    }

    /// <param name="driver">The name of the format in qemu-img, if it differs.</param>
    private static string DescribeImage(string name, string? driver = null) =>
        $"a {name} image; convert it with 'qemu-img convert -f {driver ?? name} -O raw FILE FILE.raw'";

    private static string DescribeArchive(string program) =>
        $"compressed with {program}; decompress it with '{program} -d FILE'";
}
