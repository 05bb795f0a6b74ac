using System.Globalization;
using System.Text;
using Cairn.Objects;

namespace Cairn.Client.Striping;

/// <summary>
/// The layout of a striped object. It is stored in an xattr of the first underlying object, so that both change
/// atomically.
/// </summary>
/// <param name="Size">The size of the entire striped object in bytes.</param>
/// <param name="ObjectSize">The size of each object except the last.</param>
/// <param name="Generation">
/// A random number that is new for each upload, so that new stripe units never overwrite those of a version that is
/// still being read.
/// </param>
internal sealed record StripeLayout(long Size, int ObjectSize, ulong Generation)
{
    public const string Xattr = StripedObjectFormat.LayoutXattr;

    /// <summary>The length of the suffix that <see cref="GetUnitObjectName"/> appends to the object name.</summary>
    public const int UnitSuffixBytes = 1 + 16 + 1 + 8;

    private const string Version = "1";

    /// <summary>The number of objects after the first.</summary>
    public int ExtraUnitCount => (int)((Size - 1) / ObjectSize);

    public int GetUnitLength(int index) => (int)Math.Min(ObjectSize, Size - ((long)index * ObjectSize));

    public static string GetUnitObjectName(string name, ulong generation, int index) =>
        string.Create(CultureInfo.InvariantCulture, $"{name}.{generation:x16}.{index:x8}");

    public byte[] Encode() =>
        Encoding.ASCII.GetBytes(
            string.Create(CultureInfo.InvariantCulture, $"{Version} {Size} {ObjectSize} {Generation:x16}")
        );

    /// <returns>Null if the object does not exist or is not striped.</returns>
    /// <exception cref="CairnException">The layout is not in a known format.</exception>
    public static async Task<StripeLayout?> FindAsync(
        PoolContext pool,
        string name,
        CancellationToken cancellationToken
    )
    {
        try
        {
            return Decode(await pool.GetXattrAsync(name, Xattr, cancellationToken).NoContext(), name);
        }
        catch (CairnException e) when (e.Status is CairnStatus.NotFound or CairnStatus.NoData)
        {
            return null;
        }
    }

    /// <summary>
    /// Without its layout, a striped object would be cut off. Only a compound operation can change it.
    /// </summary>
    public static string RequireOtherXattr(string xattr, string name) =>
        (xattr ?? throw new ArgumentNullException(nameof(xattr))) != Xattr
            ? xattr
            : throw new CairnException(
                CairnStatus.InvalidArgument,
                $"cannot change the xattr '{Xattr}' of '{name}': it is reserved for the layout of striped objects"
            );

    /// <summary>
    /// Adds a step that fails the operation with <see cref="ConditionFailedException"/> if the layout has changed.
    /// </summary>
    public static ObjectOperation AddLayoutAssertion(ObjectOperation operation, StripeLayout? found) =>
        operation.CompareXattr(Xattr, ValueComparison.Equal, found?.Encode() ?? []); // A missing xattr is treated as empty.

    /// <exception cref="CairnException">The layout is not in a known format.</exception>
    public static StripeLayout Decode(ReadOnlySpan<byte> bytes, string name)
    {
        string text = Encoding.ASCII.GetString(bytes);
        string[] parts = text.Split(' ');
        return
            parts.Length == 4
            && parts[0] == Version
            && long.TryParse(parts[1], NumberStyles.None, CultureInfo.InvariantCulture, out long size)
            && int.TryParse(parts[2], NumberStyles.None, CultureInfo.InvariantCulture, out int objectSize)
            && objectSize > 0
            && ulong.TryParse(
                parts[3],
                NumberStyles.AllowHexSpecifier,
                CultureInfo.InvariantCulture,
                out ulong generation
            )
            && size > objectSize
            && (size - 1) / objectSize < int.MaxValue
            // The encoding must be canonical, or a later comparison with the xattr would fail.
            && new StripeLayout(size, objectSize, generation) is var layout
            && bytes.SequenceEqual(layout.Encode())
            ? layout
            : throw new CairnException(
                CairnStatus.InvalidArgument,
                $"'{name}' uses the striping layout '{text}', which this release does not support"
            )
            {
                ErrorCode = ErrorCode.UpgradeRequired,
            };
    }
}
