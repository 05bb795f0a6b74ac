namespace Cairn.Objects;

/// <summary>Recognizes the first object of a file that is striped over several. <c>objects.proto</c> describes the whole format.</summary>
public static class StripedFiles
{
    /// <summary>The xattr of a file's first object that says where the others are. No other object has it.</summary>
    public const string LayoutXattr = "striper.layout";

    /// <summary>Bytes in each object of a file but the last.</summary>
    public const int PieceBytes = 4 << 20;
}
