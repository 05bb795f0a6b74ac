using Cairn.Buckets.Compression;
using Cairn.Buckets.Index;

namespace Cairn.Buckets.Export;

/// <summary>The blobs that the import of one version writes. It does no I/O.</summary>
/// <remarks>
/// If there are many parts, a manifest is written before them, so that the garbage collector can find them after a
/// kill. For parts that the import compresses, that first manifest can only list the worst case. It then also lists a
/// final manifest, which is written after the parts, and which the version refers to.
/// </remarks>
internal sealed class ImportPlan
{
    public ImportPlan(Content parts, BucketOptions options)
    {
        Parts = parts;
        if (parts.Blobs.Count <= options.InlineParts)
        {
            return;
        }

        Content listed = new() { Blobs = { parts.Blobs } };
        if (parts.Blobs.Any(WillCompress))
        {
            // Writing a part can only lower or remove the numbers in its record, so the list cannot become longer.
            FinalManifest = new Blob { Id = options.NewId(), Size = parts.CalculateSize() };
            listed.Blobs.Add(FinalManifest);
        }

        FirstManifestData = listed.ToByteArray();
        FirstManifest = new Blob { Id = options.NewId(), Size = FirstManifestData.Length };
    }

    /// <summary>The record of each part changes when the part has been written.</summary>
    public Content Parts { get; }

    /// <summary>Null if the index entry lists the parts itself.</summary>
    public Blob? FirstManifest { get; }

    public byte[] FirstManifestData { get; } = [];

    /// <summary>Null unless it replaces the first manifest. Until it is written, its size is an upper bound.</summary>
    public Blob? FinalManifest { get; }

    /// <summary>The garbage entry is named after the first blob that is in the data pool, if there is one.</summary>
    public string? GarbageId => (FirstManifest ?? Parts.Blobs.FirstOrDefault(static blob => !blob.HasInline))?.Id;

    /// <summary>Returns whether the import compresses a blob. One that arrives encrypted is stored as it is.</summary>
    public static bool WillCompress(Blob blob) => blob.Compression is not null && blob.CipherId.Length == 0;

    /// <summary>Returns the content of the pending garbage entry, which covers every blob that may be written.</summary>
    public Content GetPendingContent() => FirstManifest is null ? Parts : new Content { Manifest = FirstManifest };

    /// <summary>Returns the content of the version, once all blobs have been written.</summary>
    public Content GetFinalContent()
    {
        Blob? manifest = FinalManifest ?? FirstManifest;
        return manifest is null ? Parts : Parts.ReplaceWithManifest(manifest);
    }

    /// <summary>If the first manifest has been replaced, makes it garbage, but not the blobs that it lists.</summary>
    public void DiscardReplacedManifest(KeyTransaction entries, long nowMs)
    {
        if (FinalManifest is not null && FirstManifest is not null)
        {
            entries.Discard(new Content { Blobs = { FirstManifest } }, FirstManifest.Size, nowMs);
        }
    }
}
