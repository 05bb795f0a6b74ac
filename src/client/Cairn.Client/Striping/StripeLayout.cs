using System.Globalization;
using System.Text;
using Cairn.Objects;

namespace Cairn.Client.Striping;

/// <summary>
/// How a file larger than one object is striped. This is stored in an xattr of the first object, so both change atomically.
/// </summary>
/// <param name="Size">Bytes of the whole file.</param>
/// <param name="ObjectSize">Bytes of each object but the last.</param>
/// <param name="Generation">
/// A random number, new for each write of the file. So new pieces never overwrite those of a version that is still being read.
/// </param>
internal sealed record StripeLayout(long Size, int ObjectSize, ulong Generation)
{
    public const string Xattr = StripedFiles.LayoutXattr;

    /// <summary>What <see cref="PieceName"/> adds to the file's name.</summary>
    public const int PieceSuffixBytes = 1 + 16 + 1 + 8;

    private const string Version = "1";

    /// <summary>Objects after the first.</summary>
    public int PieceCount => (int)((Size - 1) / ObjectSize);

    public int PieceLength(int index) => (int)Math.Min(ObjectSize, Size - ((long)index * ObjectSize));

    public string PieceName(string name, int index) => string.Create(CultureInfo.InvariantCulture, $"{name}.{Generation:x16}.{index:x8}");

    public byte[] Encode() =>
        Encoding.ASCII.GetBytes(string.Create(CultureInfo.InvariantCulture, $"{Version} {Size} {ObjectSize} {Generation:x16}"));

    /// <returns>Null: there is no such file, or it is one object.</returns>
    /// <exception cref="CairnException">Not a layout we know.</exception>
    public static async Task<StripeLayout?> FindAsync(PoolContext pool, string name, CancellationToken cancellationToken)
    {
        try
        {
            return Decode(await pool.GetXattrAsync(name, Xattr, cancellationToken).ConfigureAwait(false), name);
        }
        catch (CairnException e) when (e.Status is CairnStatus.NotFound or CairnStatus.NoData)
        {
            return null;
        }
    }

    /// <summary>The operation fails with <see cref="ConditionFailedException"/> if the file has another layout than this by now.</summary>
    public static ObjectOperation AddCheck(ObjectOperation operation, StripeLayout? found) =>
        operation.CompareXattr(Xattr, ValueComparison.Equal, found?.Encode() ?? []); // A missing xattr counts as empty.

    /// <exception cref="CairnException">Not a layout we know.</exception>
    public static StripeLayout Decode(ReadOnlySpan<byte> bytes, string name)
    {
        string text = Encoding.ASCII.GetString(bytes);
        string[] parts = text.Split(' ');
        return parts.Length == 4 && parts[0] == Version
            && long.TryParse(parts[1], NumberStyles.None, CultureInfo.InvariantCulture, out long size)
            && int.TryParse(parts[2], NumberStyles.None, CultureInfo.InvariantCulture, out int objectSize) && objectSize > 0
            && ulong.TryParse(parts[3], NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out ulong generation)
            && size > objectSize && (size - 1) / objectSize < int.MaxValue
            // The encoding must be canonical, or a later comparison with the xattr would fail.
            && new StripeLayout(size, objectSize, generation) is var layout && bytes.SequenceEqual(layout.Encode())
                ? layout
                : throw new CairnException(
                    CairnStatus.InvalidArgument,
                    $"'{name}' has the striping layout '{text}', which this version does not know")
                {
                    ErrorCode = ErrorCode.UpgradeRequired,
                };
    }
}
