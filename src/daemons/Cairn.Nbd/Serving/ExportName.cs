namespace Cairn.Nbd.Serving;

/// <summary>
/// The name of an export: POOL/VOLUME, followed by ":shared" if other hosts may also write to the volume.
/// </summary>
internal readonly record struct ExportName(string Pool, string Volume, bool IsShared)
{
    /// <summary>Unambiguous, because volume names cannot contain a colon.</summary>
    private const string Shared = ":shared";

    /// <returns>The parsed name, or null if the text is not an export name.</returns>
    public static ExportName? Parse(string name)
    {
        bool isShared = name.EndsWith(Shared, StringComparison.Ordinal);
        string path = isShared ? name[..^Shared.Length] : name;
        return path.Split('/', 2) is [{ Length: > 0 } pool, { Length: > 0 } volume]
            ? new ExportName(pool, volume, isShared)
            : null;
    }

    public override string ToString() => $"{Pool}/{Volume}";
}
