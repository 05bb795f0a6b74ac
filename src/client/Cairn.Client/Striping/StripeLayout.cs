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

    /// <summary>
    /// The length of the suffix that <see cref="GetUnitObjectName"/> appends to the object name: a dot, the generation,
    /// another dot and the index.
    /// </summary>
    public const int UnitSuffixBytes = 1 + 16 + 1 + 8;

    private const string Version = "1";

    /// <summary>The number of objects after the first.</summary>
    public int ExtraUnitCount => (int)((Size - 1) / ObjectSize);

    public int GetUnitLength(int index) => (int)Math.Min(ObjectSize, Size - ((long)index * ObjectSize));

    public static string GetUnitObjectName(string name, ulong generation, int index) =>
        string.Create(CultureInfo.InvariantCulture, $"{name}.{generation:x16}.{index:x8}");

    public byte[] Encode()
    {
        string text = string.Create(CultureInfo.InvariantCulture, $"{Version} {Size} {ObjectSize} {Generation:x16}");
        return Encoding.ASCII.GetBytes(text);
    }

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
            byte[] encoded = await pool.GetXattrAsync(name, Xattr, cancellationToken).NoContext();
            return Decode(encoded, name);
        }
        catch (CairnException e) when (e.Status is CairnStatus.NotFound or CairnStatus.NoData)
        {
            return null;
        }
    }

    /// <summary>
    /// Returns the name of an xattr that is about to be changed, unless it is the layout xattr. Without its layout, a
    /// striped object would be cut off, so only a compound operation can change that xattr.
    /// </summary>
    public static string RequireOtherXattr(string xattr, string name)
    {
        ArgumentNullException.ThrowIfNull(xattr);
        if (xattr == Xattr)
        {
            throw new CairnException(
                CairnStatus.InvalidArgument,
                $"cannot change the xattr '{Xattr}' of '{name}': it is reserved for the layout of striped objects"
            );
        }

        return xattr;
    }

    /// <summary>
    /// Adds a step that fails the operation with <see cref="ConditionFailedException"/> if the layout has changed.
    /// </summary>
    public static ObjectOperation AddLayoutAssertion(ObjectOperation operation, StripeLayout? found)
    {
        // The comparison treats a missing xattr as empty.
        byte[] expected = found?.Encode() ?? [];
        return operation.CompareXattr(Xattr, ValueComparison.Equal, expected);
    }

    /// <exception cref="CairnException">The layout is not in a known format.</exception>
    public static StripeLayout Decode(ReadOnlySpan<byte> bytes, string name)
    {
        string text = Encoding.ASCII.GetString(bytes);
        StripeLayout? layout = TryParse(text);

        // The encoding must be canonical, or a later comparison with the xattr would fail.
        if (layout is null || !bytes.SequenceEqual(layout.Encode()))
        {
            string message = $"'{name}' uses the striping layout '{text}', which this release does not support";
            throw new CairnException(CairnStatus.InvalidArgument, message) { ErrorCode = ErrorCode.UpgradeRequired };
        }

        return layout;
    }

    /// <summary>Parses "VERSION SIZE OBJECT_SIZE GENERATION". Returns null if the text is not a valid layout.</summary>
    private static StripeLayout? TryParse(string text)
    {
        if (text.Split(' ') is not [Version, string sizeText, string objectSizeText, string generationText])
        {
            return null;
        }

        CultureInfo invariant = CultureInfo.InvariantCulture;
        if (
            !long.TryParse(sizeText, NumberStyles.None, invariant, out long size)
            || !int.TryParse(objectSizeText, NumberStyles.None, invariant, out int objectSize)
            || !ulong.TryParse(generationText, NumberStyles.AllowHexSpecifier, invariant, out ulong generation)
        )
        {
            return null;
        }

        return AreValidSizes(size, objectSize) ? new StripeLayout(size, objectSize, generation) : null;
    }

    /// <summary>Returns whether the sizes yield at least two stripe units, and their number fits in an int.</summary>
    private static bool AreValidSizes(long size, int objectSize)
    {
        if (objectSize <= 0 || size <= objectSize)
        {
            return false;
        }

        long lastUnitIndex = (size - 1) / objectSize;
        return lastUnitIndex < int.MaxValue;
    }
}
