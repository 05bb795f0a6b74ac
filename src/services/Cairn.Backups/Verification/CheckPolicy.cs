namespace Cairn.Backups.Verification;

/// <summary>
/// Decides when the service checks the backups of a volume, what it reads, and what it records. It does no I/O.
/// </summary>
/// <remarks>
/// An ordinary check reads the objects that are new since the previous one, and those that were damaged then. A
/// <i>scrub</i> reads all objects, by starting from an empty record.
/// </remarks>
internal static class CheckPolicy
{
    private const int MaxDamagedBackups = 1000;
    private const int MaxMessageLength = 300;
    private const long MinRepeatDelayMs = TimeSpan.MillisecondsPerMinute;
    private const long MaxRepeatDelayMs = TimeSpan.MillisecondsPerDay;
    private const long MinRetryDelayMs = 10_000;
    private const long MaxRetryDelayMs = 15 * TimeSpan.MillisecondsPerMinute;

    /// <summary>A check that found damage or failed is repeated after this many times its own duration.</summary>
    private const int RepeatDelayFactor = 100;

    /// <param name="periodMs">The time between scrubs, or 0 for none.</param>
    public static bool IsDue(ChainEntry entry, long periodMs, long nowMs)
    {
        ChainRecord record = entry.Record;

        // A time that is too far ahead comes from a wrong clock.
        long untilRepeatMs = record.RepeatUnixMs - nowMs;
        bool mayRepeat = untilRepeatMs is <= 0 or > MaxRepeatDelayMs;
        if (record.Error != "")
        {
            return mayRepeat;
        }

        if (entry.Request != record.ServedRequest || IsScrubDue(entry, periodMs, nowMs))
        {
            return true;
        }

        return record.DamagedBackups.Count > 0 && mayRepeat;
    }

    public static bool IsScrubDue(ChainEntry entry, long periodMs, long nowMs)
    {
        bool isRequested = entry.ScrubRequest != entry.Record.ServedScrubRequest;
        bool hasPeriodPassed = periodMs > 0 && Math.Abs(nowMs - entry.Record.ScrubbedUnixMs) >= periodMs;
        return isRequested || hasPeriodPassed;
    }

    /// <summary>Returns whether a check has found that a completed backup is no longer in the target.</summary>
    /// <param name="id">The ID of a backup whose run has requested a check, as each does before it is recorded.</param>
    public static bool IsMissing(ChainEntry entry, string id)
    {
        // A listing from before the latest request may be older than the backup.
        bool isListingCurrent = entry.Request != "" && entry.Request == entry.Record.ListedRequest;
        if (!isListingCurrent || !BackupChain.IsBackupId(id))
        {
            return false;
        }

        return !entry.Record.ListedBackups.Contains(GetRandomPart(BackupChain.GetName(id)));
    }

    /// <summary>Returns the record on whose results a check may rely. For a scrub, it is empty.</summary>
    /// <param name="backups">The backups to judge, oldest first.</param>
    public static ChainRecord GetBase(ChainRecord record, BackupInfo[] backups, bool isScrubDue)
    {
        // Sequence numbers are used again after the newest backups have been removed. Names then do not show what is new.
        bool hasCheckedOrLater = backups.Any(backup => string.CompareOrdinal(backup.Name, record.CheckedBackup) >= 0);
        HashSet<uint> listed = [.. record.ListedBackups];
        IEnumerable<BackupInfo> seeminglyChecked = backups.Where(backup => WasChecked(record, backup.Name));
        bool hasReusedNumber = seeminglyChecked.Any(backup => !listed.Contains(GetRandomPart(backup.Name)));
        bool isUsable = hasCheckedOrLater && !hasReusedNumber && !isScrubDue;
        return isUsable ? record : new ChainRecord();
    }

    /// <summary>Whether an earlier check has read what a backup has written, apart from suspect objects.</summary>
    public static bool WasChecked(ChainRecord earlier, string name)
    {
        // Only the sequence numbers are ordered, because the rest of a name is random.
        int order = string.CompareOrdinal(name, 0, earlier.CheckedBackup, 0, BackupChain.SequenceDigits);
        return order < 0 || name == earlier.CheckedBackup;
    }

    /// <summary>Selects the backups that are new, were damaged, or whose records are damaged now.</summary>
    public static BackupInfo[] SelectBackups(ChainRecord earlier, BackupInfo[] backups)
    {
        HashSet<string> damaged = [.. earlier.DamagedBackups.Select(static backup => backup.Name)];
        bool isListComplete = damaged.Count < MaxDamagedBackups;
        return [.. backups.Where(backup => !IsKnownRestorable(backup))];

        bool IsKnownRestorable(BackupInfo backup) =>
            isListComplete
            && backup.FindDefect() is null
            && WasChecked(earlier, backup.Name)
            && !damaged.Contains(backup.Name);
    }

    /// <summary>Returns the results of a check. The caller adds the request and the times.</summary>
    /// <param name="backups">The backups that were judged and still exist, oldest first.</param>
    /// <param name="findings">The results of those that were selected.</param>
    public static ChainRecord CreateRecord(BackupInfo[] backups, IEnumerable<BackupFindings> findings)
    {
        HashSet<string> existing = [.. backups.Select(static backup => backup.Name)];
        BackupFindings[] failures =
        [
            .. findings.Where(found => found.Problem is not null && existing.Contains(found.Backup.Name)),
        ];

        ChainRecord record = new();
        SuspectObjects.Store(record, failures.SelectMany(static found => found.Damaged));
        record.DamagedBackups.AddRange(failures.TakeLast(MaxDamagedBackups).Select(Describe));

        // The data of a backup whose records are damaged has not been read, so it does not count as checked.
        BackupInfo? lastRead = backups.LastOrDefault(backup => !HasDamagedRecords(record, backup.Name));
        record.CheckedBackup = lastRead?.Name ?? "";
        record.ListedBackups.AddRange(backups.Select(static backup => GetRandomPart(backup.Name)));

        BackupInfo? newest = backups.LastOrDefault(static backup => backup.Record is not null);
        record.Volume = newest?.Volume ?? "";
        record.OriginalPool = newest?.Record!.OriginalPool ?? 0;
        record.OriginalId = newest?.Record!.OriginalId ?? "";
        record.Cluster = newest?.Record!.Cluster ?? "";

        HashSet<string> damaged = [.. failures.Select(static found => found.Backup.Name)];
        BackupInfo? verified = BackupListing.FindNewest(backups.Where(backup => !damaged.Contains(backup.Name)));
        record.VerifiedBackup = verified?.Name ?? "";
        record.VerifiedCreatedUnixMs = verified?.Record?.CreatedUnixMs ?? 0;
        return record;
    }

    /// <summary>Returns when a check that could not be completed is tried again.</summary>
    public static long GetRetryTimeMs(long startedMs, long nowMs) =>
        nowMs + Math.Clamp(RepeatDelayFactor * (nowMs - startedMs), MinRetryDelayMs, MaxRetryDelayMs);

    /// <summary>Returns when a check is repeated if it has found damage.</summary>
    public static long GetRepeatTimeMs(long startedMs, long nowMs) =>
        nowMs + Math.Clamp(RepeatDelayFactor * (nowMs - startedMs), MinRepeatDelayMs, MaxRepeatDelayMs);

    /// <summary>Whether a backup's own records are damaged, so that no new one can build on it.</summary>
    public static bool HasDamagedRecords(ChainRecord record, string name) =>
        record.DamagedBackups.Any(damaged => damaged.Name == name && damaged.HasDamagedRecords);

    public static string Shorten(string message) =>
        message.Length > MaxMessageLength ? message[..MaxMessageLength] : message;

    private static uint GetRandomPart(string name) =>
        Convert.ToUInt32(name[(BackupChain.SequenceDigits + 1)..], fromBase: 16);

    private static ChainRecord.Types.DamagedBackup Describe(BackupFindings failure) =>
        new()
        {
            Name = failure.Backup.Name,
            Problem = Shorten(failure.Problem!),
            HasDamagedRecords = failure.HasDamagedRecords,
        };
}
