using System.Globalization;

namespace Cairn.Buckets.Index;

/// <summary>How writes and deletions change the versions of a key. These are pure functions.</summary>
/// <remarks>Source: Amazon S3 User Guide, "How S3 Versioning works" and "Locking objects with Object Lock".</remarks>
public static class VersionRules
{
    /// <summary>The ID of a version that was written while versioning was not enabled.</summary>
    public const string NullId = "null";

    public const string Governance = "GOVERNANCE";
    public const string Compliance = "COMPLIANCE";

    /// <summary>Returns the ID by which clients know a version.</summary>
    public static string GetVersionId(this ObjectRecord version) => version.IsNull ? NullId : version.Id;

    public static bool IsValidId(string id) => id == NullId || (id.Length == 32 && id.All(char.IsAsciiHexDigitLower));

    public static bool IsRetained(this ObjectRecord version, long nowMs, bool bypassGovernance) =>
        version.RetainUntilMs > nowMs && !(bypassGovernance && version.RetentionMode == Governance);

    internal static string[] GetNames(string key, string? versionId = null) =>
        versionId is null or NullId
            ? [IndexNames.Format(Space.Current, key), IndexNames.Format(Space.Marker, key)]
            : [.. GetNames(key), IndexNames.Format(Space.Noncurrent, key, versionId)];

    internal static ObjectRecord? GetLatest(this KeyTransaction key) =>
        (key.Get(Space.Current) ?? key.Get(Space.Marker))?.Object;

    /// <param name="versionId">Null for the latest version.</param>
    internal static ObjectRecord? Find(this KeyTransaction key, string? versionId)
    {
        ObjectRecord? latest = key.GetLatest();
        string? id = versionId == NullId ? latest?.NullId : versionId;
        return latest is null || id is null || id == latest.Id ? latest
            : id.Length == 0 ? null
            : key.Get(Space.Noncurrent, id)?.Object;
    }

    /// <summary>Adds a version or a delete marker. Without versioning, it replaces the null version.</summary>
    /// <param name="random">At least 16 random hexadecimal digits.</param>
    internal static ObjectRecord Add(
        this KeyTransaction key,
        ObjectRecord added,
        bool isVersioned,
        long nowMs,
        string random
    )
    {
        ObjectRecord? latest = key.GetLatest(),
            replaced = isVersioned ? null : key.Find(NullId);
        if (replaced is not null)
        {
            key.Destroy(replaced, nowMs, bypassGovernance: false);
        }

        if (latest is not null && latest.Id != replaced?.Id)
        {
            ObjectRecord demoted = latest.Clone();
            demoted.NoncurrentMs = nowMs;
            key.Set(Space.Noncurrent, latest.Id, new() { Object = demoted });
        }

        // The order of the versions is that of their commits, however wrong a clock is.
        ulong sequence = latest is null
            ? 0
            : ~ulong.Parse(latest.Id.AsSpan(0, 16), NumberStyles.HexNumber, CultureInfo.InvariantCulture);
        ObjectRecord next = added.Clone();
        next.Id = $"{~Math.Max((ulong)Math.Max(nowMs, 0), sequence + 1):x16}{random[..16]}";
        (next.IsNull, next.NullId, next.ModifiedMs) = (
            !isVersioned,
            isVersioned ? latest?.NullId ?? "" : next.Id,
            nowMs
        );
        key.SetLatest(next);
        return next;
    }

    /// <summary>Deletes a version permanently. If it was the latest, the next one takes its place.</summary>
    internal static void Remove(this KeyTransaction key, ObjectRecord version, long nowMs, bool bypassGovernance)
    {
        key.Destroy(version, nowMs, bypassGovernance);
        if (version.Id == key.GetLatest()!.Id)
        {
            ObjectRecord? promoted = key.Get(Space.Noncurrent)?.Object.Clone();
            if (promoted is not null)
            {
                (promoted.NullId, promoted.NoncurrentMs) = (version.NullId, 0);
                key.Set(Space.Noncurrent, promoted.Id, null);
            }

            key.SetLatest(promoted);
        }
    }

    /// <summary>Stores the changed attributes of a version.</summary>
    internal static void Replace(this KeyTransaction key, ObjectRecord version)
    {
        bool isLatest = version.Id == key.GetLatest()!.Id;
        key.Set(isLatest ? Space.Current : Space.Noncurrent, isLatest ? "" : version.Id, new() { Object = version });
    }

    /// <summary>Hands data over to the garbage collector.</summary>
    internal static void Discard(this KeyTransaction key, Content? content, long bytes, long nowMs)
    {
        if ((content?.Manifest ?? content?.Blobs.FirstOrDefault(static blob => !blob.HasInline)) is { } first)
        {
            GarbageRecord garbage = new() { Content = content, SinceMs = nowMs };
            key.Set(Space.Garbage, first.Id, new() { Garbage = garbage });
            key.Discarded.Add((first.Id, garbage, bytes));
        }
    }

    private static void Destroy(this KeyTransaction key, ObjectRecord version, long nowMs, bool bypassGovernance)
    {
        if (version.LegalHold || version.IsRetained(nowMs, bypassGovernance))
        {
            throw new S3Exception(S3Error.AccessDenied, "The version is protected by object lock.");
        }

        key.Discard(version.Content, version.Size, nowMs);
        if (version.Id != key.GetLatest()!.Id)
        {
            key.Set(Space.Noncurrent, version.Id, null);
        }
    }

    private static void SetLatest(this KeyTransaction key, ObjectRecord? latest)
    {
        foreach (Space space in (Space[])[Space.Current, Space.Marker])
        {
            bool isTarget = latest?.IsDeleteMarker == (space == Space.Marker);
            if (key.Get(space) is not null || isTarget)
            {
                key.Set(space, "", isTarget ? new() { Object = latest } : null);
            }
        }
    }
}
