namespace Cairn.Nbd.Serving;

/// <summary>
/// The name of an export: POOL/VOLUME, followed by ":shared" if other hosts may also write to the volume.
/// </summary>
internal readonly record struct ExportName(string Pool, string Volume, bool IsShared)
{
    /// <summary>This suffix is unambiguous, because volume names cannot contain a colon.</summary>
    private const string Shared = ":shared";

    /// <returns>The parsed name, or null if the text is not an export name.</returns>
    public static ExportName? Parse(string name)
    {
        bool isShared = name.EndsWith(Shared, StringComparison.Ordinal);
        string path = isShared ? name[..^Shared.Length] : name;
        string[] parts = path.Split('/', 2);
        if (parts.Length != 2 || parts[0].Length == 0 || parts[1].Length == 0)
        {
            return null;
        }

        return new ExportName(Pool: parts[0], Volume: parts[1], isShared);
    }

    public override string ToString() => $"{Pool}/{Volume}";
}
