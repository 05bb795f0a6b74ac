namespace Cairn.Buckets.Compression;

/// <summary>How much smaller than its plain size data is stored.</summary>
/// <remarks>The result is negative if a table is larger than what its few compressed frames have saved.</remarks>
internal static class CompressionSavings
{
    public static long GetSavedBytes(this Blob blob) =>
        blob.Compression is null ? 0 : blob.Size - blob.Compression.EncodedSize;

    public static long GetSavedBytes(this Content content)
    {
        long saved = content.SavedBytes;
        for (int i = 0; i < content.Blobs.Count; i++)
        {
            saved += content.Blobs[i].GetSavedBytes();
        }

        return saved;
    }

    /// <summary>Returns content that refers to a manifest instead of listing the parts.</summary>
    public static Content ReplaceWithManifest(this Content parts, Blob manifest) =>
        new() { Manifest = manifest, SavedBytes = parts.GetSavedBytes() };
}
