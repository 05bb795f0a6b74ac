namespace Cairn.Objects;

/// <summary>
/// Identifies the first underlying object of a striped object. <c>objects.proto</c> describes the full format.
/// </summary>
public static class StripedObjectFormat
{
    /// <summary>
    /// The xattr on the first underlying object that describes where the others are. No other object has it.
    /// </summary>
    public const string LayoutXattr = "striper.layout";

    /// <summary>The size in bytes of each stripe unit, except the last.</summary>
    public const int StripeUnitBytes = 4 << 20;
}
