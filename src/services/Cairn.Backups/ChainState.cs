using Cairn.Common;

namespace Cairn.Backups;

/// <summary>
/// What a target has shown of one volume's backups, and what follows from that. It may have hidden any file.
/// </summary>
/// <remarks>
/// A backup enters the inventory before it uses any data, and leaves it only with a tombstone or by a confirmed
/// adoption. So the inventory that a backup has entered names every backup that can need its data: it <i>covers</i>
/// that data. A writer that cannot read the inventory starts a new one, which covers nothing older. Hiding a file can
/// therefore keep space from being freed, but cannot make data look unused.
/// <para>
/// An older inventory can replace a newer one. So a backup builds only on what its own inventory covers, and leaves a
/// marker in its data directory before it reports success. The marker contradicts any inventory that omits the backup
/// or calls it unfinished.
/// </para>
/// </remarks>
/// <param name="Listed">The files that were listed in the directory of the records.</param>
/// <param name="Owners">The backups that have a data directory.</param>
/// <param name="Inventory">It is empty if the file is missing or corrupt.</param>
internal sealed record ChainState(string Id, HashSet<string> Listed, string[] Owners, Inventory Inventory)
{
    // These are the suffixes of a backup's files in the directory of the records.
    public const string Start = ".start";
    public const string Manifest = ".manifest";
    public const string Tombstone = ".removed";
    public const string Claim = ".running";

    /// <summary>The name of the file in a backup's data directory that shows that the backup was finished.</summary>
    public const string Marker = "finished";

    /// <summary>
    /// How many removed backups without data an inventory keeps covering, and so recognizes if their records return.
    /// </summary>
    private const int RememberedRemovals = 10_000;

    /// <summary>
    /// The backups that have a marker, although the inventory calls them unfinished and they have no manifest.
    /// </summary>
    public HashSet<string> Marked { get; init; } = [];

    /// <summary>
    /// The files that could be read although they were not listed. They are new, or the listing is incomplete.
    /// </summary>
    public HashSet<string> Unlisted { get; init; } = [];

    /// <summary>The backups that this process has removed while the target had no room for their tombstones.</summary>
    public string[] PendingTombstones { get; init; } = [];

    /// <summary>The backups that have a record, or are in the inventory and have no tombstone, oldest first.</summary>
    public string[] GetBackups()
    {
        IEnumerable<string> unremoved = Inventory.Backups.Except(GetNames(Tombstone)).Except(PendingTombstones);
        IEnumerable<string> withRecords = GetNames(Start).Union(GetNames(Manifest));
        return [.. unremoved.Union(withRecords).Order(StringComparer.Ordinal)];
    }

    /// <summary>Whether the target has shown a file in the directory of the records.</summary>
    public bool Has(string file) => Listed.Contains(file) || Unlisted.Contains(file);

    /// <summary>
    /// The backups that were removed, even if they have records. An inventory that covers a backup without naming it
    /// shows the removal as well as a tombstone does.
    /// </summary>
    public HashSet<string> GetRemoved() =>
        [.. GetNames(Tombstone), .. PendingTombstones, .. Inventory.Covered.Except(Inventory.Backups)];

    /// <summary>
    /// The backups that the inventory names and covers, unless removed. No other may be built on, resumed or finished.
    /// </summary>
    public HashSet<string> GetProtected() => [.. Inventory.Backups.Intersect(Inventory.Covered).Except(GetRemoved())];

    /// <summary>
    /// Whether the inventory says that a backup is running or was interrupted, and no marker or manifest contradicts
    /// it.
    /// </summary>
    /// <remarks>
    /// Each backup first removes the attempts before it, so a later manifest shows that the inventory is outdated.
    /// </remarks>
    public bool IsUnfinished(string name)
    {
        if (!Inventory.Unfinished.ContainsKey(name) || Marked.Contains(name))
        {
            return false;
        }

        bool hasOwnOrLaterManifest = GetNames(Manifest).Any(other => string.CompareOrdinal(other, name) >= 0);
        return !hasOwnOrLaterManifest;
    }

    /// <summary>The backups that have a claim, but are not unfinished.</summary>
    /// <remarks>One that is just starting or finishing is among them. Deleting its claim only makes it fail.</remarks>
    public string[] GetLeftoverClaims()
    {
        IEnumerable<string> unfinished = GetBackups().Where(IsUnfinished);
        return [.. GetNames(Claim).Except(unfinished)];
    }

    public bool HasSameRecords(ChainState other) =>
        Listed.SetEquals(other.Listed) && Unlisted.SetEquals(other.Unlisted) && Inventory.Equals(other.Inventory);

    /// <summary>Returns an inventory of the present backups. It covers no more data than the stored one.</summary>
    public Inventory GetNextInventory()
    {
        string[] backups = GetBackups();
        Inventory next = new();
        next.Backups.AddRange(backups.Except(GetRemoved()));

        // The names without files go first, which keeps them in the order in which they disappeared.
        string[] present = [.. backups, .. Owners, .. GetNames(Tombstone)];
        next.Covered.AddRange(Inventory.Covered.Except(present).TakeLast(RememberedRemovals));
        next.Covered.AddRange(Inventory.Covered.Intersect(present));

        foreach (string name in backups.Where(IsUnfinished))
        {
            next.Unfinished[name] = Inventory.Unfinished[name];
        }

        RequireSafeSuccessor(next);
        return next;
    }

    /// <summary>
    /// The backups that only the inventory names. A removal leaves them if the target has no room for tombstones.
    /// </summary>
    public string[] GetLostBackups() => [.. GetBackups().Where(name => !Has(name + Start) && !Has(name + Manifest))];

    /// <summary>
    /// Returns the state after an adoption, whose inventory covers all data and omits the lost backups.
    /// </summary>
    public ChainState Adopt()
    {
        // The user has confirmed that the lost backups are gone, so they count as removed by this process.
        ChainState remaining = this with { PendingTombstones = GetLostBackups() };
        Inventory inventory = remaining.GetNextInventory();

        string[] known = [.. GetBackups(), .. Owners, .. GetNames(Tombstone)];
        string[] uncovered = [.. known.Except(inventory.Covered)];
        inventory.Covered.AddRange(uncovered);
        return this with { Inventory = inventory };
    }

    /// <summary>The backups that have a file with this suffix.</summary>
    public IEnumerable<string> GetNames(string suffix)
    {
        foreach (string file in Listed.Concat(Unlisted))
        {
            if (!file.EndsWith(suffix, StringComparison.Ordinal))
            {
                continue;
            }

            string name = file[..^suffix.Length];
            if (BackupChain.IsBackupId($"{Id}-{name}"))
            {
                yield return name;
            }
        }
    }

    /// <summary>Checks that a new inventory cannot make the data of any backup look unused.</summary>
    private void RequireSafeSuccessor(Inventory next)
    {
        string? newlyCovered = next.Covered.Except(Inventory.Covered).FirstOrDefault();
        Invariant.Require(
            newlyCovered is null,
            $"the inventory would cover the data of {Id}-{newlyCovered} without an adoption"
        );

        string? dropped = Inventory.Backups.Except(next.Backups).Except(GetRemoved()).FirstOrDefault();
        Invariant.Require(
            dropped is null,
            $"backup {Id}-{dropped} would leave the inventory without having been removed"
        );
    }
}
