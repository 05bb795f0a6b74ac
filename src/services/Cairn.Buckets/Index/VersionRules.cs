using System.Globalization;
using Cairn.Common;

namespace Cairn.Buckets.Index;

/// <summary>How writes and deletions change the versions of a key. These are pure functions.</summary>
/// <remarks>
/// <para>
/// The latest version of a key is stored in <see cref="Space.Current"/> or <see cref="Space.Marker"/>, and the others
/// under their IDs in <see cref="Space.Noncurrent"/>. An ID starts with the complement of a sequence number, so the
/// versions sort from the newest to the oldest. The null version has such an ID too, which the latest version records.
/// </para>
/// <para>Source: Amazon S3 User Guide, "How S3 Versioning works" and "Locking objects with Object Lock".</para>
/// </remarks>
public static class VersionRules
{
    /// <summary>The ID of a version that was written while versioning was not enabled.</summary>
    public const string NullId = "null";

    public const string Governance = "GOVERNANCE";
    public const string Compliance = "COMPLIANCE";

    // The ID of a version consists of these two groups of hexadecimal digits.
    private const int SequenceDigits = 16;
    private const int RandomDigits = 16;

    /// <summary>As a time in milliseconds, this is after the year 10,000.</summary>
    private const ulong MaxSequence = 1UL << 48;

    /// <summary>Returns the ID by which clients know a version.</summary>
    public static string GetVersionId(this ObjectRecord version) => version.IsNull ? NullId : version.Id;

    public static bool IsValidId(string id)
    {
        if (id == NullId)
        {
            return true;
        }

        return id.Length == SequenceDigits + RandomDigits && id.All(char.IsAsciiHexDigitLower);
    }

    /// <summary>Returns the ID for a copy that follows the latest version. That of the original is kept if possible.</summary>
    /// <param name="random">At least 16 random hexadecimal digits.</param>
    public static string ChooseIdOfCopy(ObjectRecord? latest, string originalId, long modifiedMs, string random)
    {
        // An ID of another service can look like one of ours by chance, but then does not encode a plausible time.
        bool hasOwnFormat = originalId != NullId && IsValidId(originalId) && ParseSequence(originalId) < MaxSequence;
        bool sortsFirst = latest is null || string.CompareOrdinal(originalId, latest.Id) < 0;
        return hasOwnFormat && sortsFirst ? originalId : CreateId(latest, modifiedMs, random);
    }

    /// <summary>Returns whether a retention period protects a version.</summary>
    public static bool IsRetained(this ObjectRecord version, long nowMs, bool bypassGovernance)
    {
        bool isBypassed = bypassGovernance && version.RetentionMode == Governance;
        return version.RetainUntilMs > nowMs && !isBypassed;
    }

    /// <summary>Refuses a change that would shorten a retention period that is in force, or weaken its mode.</summary>
    public static void RequireRetentionKept(ObjectRecord stored, ObjectRecord changed, long nowMs)
    {
        bool weakensMode = stored.RetentionMode == Compliance && changed.RetentionMode != Compliance;
        bool isWeaker = weakensMode || changed.RetainUntilMs < stored.RetainUntilMs;
        if (isWeaker && stored.IsRetained(nowMs, bypassGovernance: false))
        {
            throw new S3Exception(S3Error.AccessDenied, "The retention of the version cannot be shortened.");
        }
    }

    /// <summary>Returns whether a legal hold or a retention period protects a version.</summary>
    internal static bool IsLocked(this ObjectRecord version, long nowMs, bool bypassGovernance) =>
        version.LegalHold || version.IsRetained(nowMs, bypassGovernance);

    /// <summary>Returns the names of the entries that are probably needed to find a version.</summary>
    /// <param name="versionId">Null for the latest version.</param>
    internal static string[] GetNames(string key, string? versionId = null)
    {
        string current = IndexNames.Format(Space.Current, key);
        string marker = IndexNames.Format(Space.Marker, key);
        if (versionId is null or NullId)
        {
            return [current, marker];
        }

        return [current, marker, IndexNames.Format(Space.Noncurrent, key, versionId)];
    }

    /// <summary>Returns the latest version, which can be a delete marker, or null if the key has no versions.</summary>
    internal static ObjectRecord? GetLatest(this KeyTransaction entries)
    {
        IndexEntry? latest = entries.Get(Space.Current) ?? entries.Get(Space.Marker);
        return latest?.Object;
    }

    /// <summary>Returns a version, or null if it does not exist.</summary>
    /// <param name="versionId">Null for the latest version.</param>
    internal static ObjectRecord? Find(this KeyTransaction entries, string? versionId)
    {
        ObjectRecord? latest = entries.GetLatest();
        if (latest is null || versionId is null)
        {
            return latest;
        }

        // The constant NullId is the text "null", by which clients name the version that was written without
        // versioning. That version is stored under an ordinary ID, which the property latest.NullId holds.
        string id = versionId == NullId ? latest.NullId : versionId;
        if (id == latest.Id)
        {
            return latest;
        }

        // The ID of the null version is empty if the key has never had one.
        if (id.Length == 0)
        {
            return null;
        }

        return entries.Get(Space.Noncurrent, id)?.Object;
    }

    /// <summary>Adds a version or a delete marker as the latest version of its key.</summary>
    /// <param name="isVersioned">
    /// False if versioning is not enabled. The new version is then the "null version", of which a key has only one.
    /// </param>
    /// <param name="random">At least 16 random hexadecimal digits for the ID.</param>
    /// <returns>The version as it is stored.</returns>
    internal static ObjectRecord Add(
        this KeyTransaction entries,
        ObjectRecord added,
        bool isVersioned,
        long nowMs,
        string random
    )
    {
        ObjectRecord? latest = entries.GetLatest();

        Invariant.Require(added.IsDeleteMarker || added.Content is not null, "a new version has no content");

        // A new null version replaces the old one, whether or not that is the latest.
        ObjectRecord? oldNullVersion = isVersioned ? null : entries.Find(NullId);
        if (oldNullVersion is not null)
        {
            entries.Destroy(oldNullVersion, nowMs, bypassGovernance: false);
        }

        // The previous latest version becomes noncurrent, unless it has just been destroyed. The IDs are also equal if
        // neither version exists, which is harmless because there is then nothing to demote.
        bool wasLatestDestroyed = latest?.Id == oldNullVersion?.Id;
        if (latest is not null && !wasLatestDestroyed)
        {
            ObjectRecord demoted = latest.Clone();
            demoted.NoncurrentMs = nowMs;
            entries.Set(Space.Noncurrent, latest.Id, new IndexEntry { Object = demoted });
        }

        ObjectRecord next = CreateLatest(added, latest, isVersioned, nowMs, random);
        entries.SetLatest(next);
        return next;
    }

    /// <summary>Inserts an imported version at the position that its ID has. It replaces any other null version.</summary>
    /// <remarks>The caller must have checked that the key has no version with this ID.</remarks>
    internal static void Insert(this KeyTransaction entries, ObjectRecord imported, long nowMs)
    {
        ObjectRecord? latest = entries.GetLatest();
        string nullId = imported.IsNull ? imported.Id : latest?.NullId ?? "";
        ObjectRecord? oldNullVersion = imported.IsNull ? entries.Find(NullId) : null;
        if (oldNullVersion is not null)
        {
            entries.Destroy(oldNullVersion, nowMs, bypassGovernance: false);
        }

        // The newest version that remains competes with the imported one for being the latest.
        bool wasLatestDestroyed = oldNullVersion is not null && oldNullVersion.Id == latest!.Id;
        ObjectRecord? rival = wasLatestDestroyed ? entries.Get(Space.Noncurrent)?.Object : latest;
        bool isNewest = rival is null || string.CompareOrdinal(imported.Id, rival.Id) < 0;
        ObjectRecord newer = isNewest ? imported.Clone() : rival!.Clone();
        ObjectRecord? older = isNewest ? rival?.Clone() : imported.Clone();
        if (wasLatestDestroyed && !isNewest)
        {
            entries.Set(Space.Noncurrent, newer.Id, null);
        }

        if (older is not null)
        {
            older.NoncurrentMs = older.NoncurrentMs == 0 ? newer.ModifiedMs : older.NoncurrentMs;
            entries.Set(Space.Noncurrent, older.Id, new IndexEntry { Object = older });
        }

        // A transaction that has read the newest noncurrent version relies on the latest to change with it.
        newer.Insertions = (latest?.Insertions ?? 0) + 1;
        newer.NullId = nullId;
        newer.NoncurrentMs = 0;
        entries.SetLatest(newer);
    }

    /// <summary>Deletes a version permanently. If it was the latest, the next one takes its place.</summary>
    internal static void Remove(this KeyTransaction entries, ObjectRecord version, long nowMs, bool bypassGovernance)
    {
        entries.Destroy(version, nowMs, bypassGovernance);
        if (!entries.IsLatest(version))
        {
            return;
        }

        ObjectRecord? promoted = entries.Get(Space.Noncurrent)?.Object.Clone();
        if (promoted is not null)
        {
            promoted.NullId = version.NullId;
            promoted.NoncurrentMs = 0;
            entries.Set(Space.Noncurrent, promoted.Id, null);
        }

        entries.SetLatest(promoted);
    }

    /// <summary>Stores the changed attributes of a version that is not a delete marker.</summary>
    internal static void Replace(this KeyTransaction entries, ObjectRecord version)
    {
        IndexEntry entry = new() { Object = version };
        if (entries.IsLatest(version))
        {
            entries.Set(Space.Current, suffix: "", entry);
        }
        else
        {
            entries.Set(Space.Noncurrent, version.Id, entry);
        }
    }

    /// <summary>Hands data over to the garbage collector, unless all of it is stored in the index.</summary>
    internal static void Discard(this KeyTransaction entries, Content? content, long bytes, long nowMs)
    {
        if (content is null)
        {
            return;
        }

        // The garbage entry is named after the first blob that is in the data pool.
        Blob? first = content.Manifest ?? content.Blobs.FirstOrDefault(static blob => !blob.HasInline);
        if (first is null)
        {
            return;
        }

        GarbageRecord garbage = new() { Content = content, SinceMs = nowMs };
        garbage.PartsBytes = content.Manifest is null ? 0 : bytes;
        entries.Set(Space.Garbage, first.Id, new IndexEntry { Garbage = garbage });
        entries.Discarded.Add(new KeyTransaction.DiscardedData(first.Id, garbage, bytes));
    }

    /// <summary>
    /// Returns a copy of a new version with its ID and its time, as the successor of the latest version.
    /// </summary>
    private static ObjectRecord CreateLatest(
        ObjectRecord added,
        ObjectRecord? latest,
        bool isVersioned,
        long nowMs,
        string random
    )
    {
        // The latest version records the ID of the key's null version, so that it can be found.
        string previousNullId = latest?.NullId ?? "";
        ObjectRecord next = added.Clone();
        next.Id = CreateId(latest, nowMs, random);
        next.IsNull = !isVersioned;
        next.NullId = next.IsNull ? next.Id : previousNullId;
        next.ModifiedMs = nowMs;
        Invariant.Require(IsValidId(next.Id), $"clients could not refer to the new version '{next.Id}'");

        return next;
    }

    /// <summary>Returns an ID that sorts before that of the latest version.</summary>
    private static string CreateId(ObjectRecord? latest, long nowMs, string random)
    {
        // The sequence number is the time, unless that would not exceed the previous number. So the order of the
        // versions is that of their commits, however wrong a clock is.
        ulong previous = latest is null ? 0 : ParseSequence(latest.Id);
        ulong time = (ulong)Math.Max(nowMs, 0);
        ulong sequence = Math.Max(time, previous + 1);
        return $"{~sequence:x16}{random[..RandomDigits]}";
    }

    private static ulong ParseSequence(string id) =>
        ~ulong.Parse(id.AsSpan(0, SequenceDigits), NumberStyles.HexNumber, CultureInfo.InvariantCulture);

    /// <summary>Returns whether an existing version is the latest one in the snapshot.</summary>
    private static bool IsLatest(this KeyTransaction entries, ObjectRecord version) =>
        version.Id == entries.GetLatest()!.Id;

    /// <summary>
    /// Discards the data of a version, and removes its entry if it is noncurrent. If it is the latest, the caller must
    /// replace it.
    /// </summary>
    private static void Destroy(this KeyTransaction entries, ObjectRecord version, long nowMs, bool bypassGovernance)
    {
        if (version.IsLocked(nowMs, bypassGovernance))
        {
            throw new S3Exception(S3Error.AccessDenied, "The version is protected by object lock.");
        }

        entries.Discard(version.Content, version.Size, nowMs);
        if (!entries.IsLatest(version))
        {
            entries.Set(Space.Noncurrent, version.Id, null);
        }
    }

    /// <summary>Stores the latest version in the space for its kind, and clears the other space.</summary>
    /// <param name="latest">Null if the key has no versions left.</param>
    private static void SetLatest(this KeyTransaction entries, ObjectRecord? latest)
    {
        bool isDeleteMarker = latest is { IsDeleteMarker: true };
        entries.SetOrClear(Space.Current, isDeleteMarker ? null : latest);
        entries.SetOrClear(Space.Marker, isDeleteMarker ? latest : null);
    }

    private static void SetOrClear(this KeyTransaction entries, Space space, ObjectRecord? version)
    {
        // The entry is read in either case, because a change must be based on the snapshot.
        bool exists = entries.Get(space) is not null;
        if (version is not null)
        {
            entries.Set(space, suffix: "", new IndexEntry { Object = version });
        }
        else if (exists)
        {
            entries.Set(space, suffix: "", null);
        }
    }
}
