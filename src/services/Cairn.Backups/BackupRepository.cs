using System.Runtime.CompilerServices;
using System.Runtime.ExceptionServices;
using System.Security.Cryptography;
using System.Text;
using Cairn.Backups.Format;
using Cairn.Backups.Locking;
using Cairn.Backups.Recovery;
using Cairn.Backups.Stores;
using Cairn.Backups.Verification;
using Cairn.Maps.Commands;
using Cairn.Volumes.Copying;
using Cairn.Volumes.Transfer;

namespace Cairn.Backups;

/// <summary>
/// The backups in one target. Listing, verifying, reading and removing them needs no cluster. Thread-safe.
/// </summary>
/// <remarks>
/// A method throws <see cref="BackupException"/> if the target is unreachable, or an object that it needs is damaged.
/// </remarks>
public sealed class BackupRepository : IDisposable
{
    /// <summary>The name of the file that marks a target, and the first word in that file.</summary>
    internal const string Header = "cairn-backups";

    private const string FormatVersion = "1";

    private readonly IBackupStore _store;
    private readonly BackupObjectCodec _codec;

    internal BackupRepository(IBackupStore store, BackupObjectCodec codec)
    {
        _store = store;
        _codec = codec;
    }

    /// <summary>Whether the files are encrypted and authenticated. Otherwise anyone who can write them can forge them.</summary>
    internal bool IsEncrypted => _codec.IsEncrypted;

    /// <summary>
    /// Returns the chains that a backup is running for. They are not adopted, and may have unfinished backups.
    /// </summary>
    internal Func<CancellationToken, Task<IEnumerable<string>>>? ListBusyChainsAsync { get; set; }

    /// <summary>Returns the cluster's unfinished restores. Null if the target is used without a cluster.</summary>
    internal Func<CancellationToken, Task<List<OperationRecord>>>? ListRestoresAsync { get; set; }

    /// <summary>Notifies the cluster that backups of a chain may have been removed. It receives the chain's ID.</summary>
    internal Func<string, CancellationToken, Task> ReportRemovalAsync { get; set; } =
        static (_, _) => Task.CompletedTask;

    /// <summary>Opens a target, and checks the key.</summary>
    /// <param name="create">
    /// Whether to prepare an existing directory or bucket that has never been used for backups.
    /// </param>
    public static async Task<BackupRepository> OpenAsync(
        BackupLocation location,
        TimeProvider time,
        bool create = false,
        CancellationToken cancellationToken = default
    )
    {
        BackupObjectCodec codec = new(location.Key);
        BackupRepository repository = new(location.OpenStore(time), codec);
        try
        {
            await repository.CheckHeaderAsync(location.Url, create, cancellationToken);
            return repository;
        }
        catch
        {
            repository.Dispose();
            throw;
        }
    }

    /// <summary>Lists the backups of each volume, oldest first.</summary>
    /// <param name="volume">
    /// If not null, only the volumes that had this POOL/NAME at one of their backups are listed.
    /// </param>
    public async IAsyncEnumerable<BackupInfo> ListAsync(
        string? volume = null,
        [EnumeratorCancellation] CancellationToken cancellationToken = default
    )
    {
        foreach (string chain in await ListChainsAsync("backups", cancellationToken))
        {
            BackupInfo[] backups = await GetChain(chain).ListAsync(cancellationToken);
            bool isSelected = volume is null || backups.Any(backup => backup.Volume == volume);
            if (!isSelected)
            {
                continue;
            }

            foreach (BackupInfo backup in backups)
            {
                yield return backup;
            }
        }
    }

    /// <summary>Finds a backup by its ID.</summary>
    public async Task<BackupInfo> GetAsync(string id, CancellationToken cancellationToken = default)
    {
        RequireValidId(id);
        BackupInfo[] backups = await GetChain(id).ListAsync(cancellationToken);
        return backups.FirstOrDefault(backup => backup.Id == id) ?? throw CreateNotFound(id);
    }

    /// <summary>Finds the backups of all members of a backup's group, from the same instant.</summary>
    /// <exception cref="BackupException">The backup is not of a group, or that of a member is not complete.</exception>
    public async Task<IReadOnlyList<BackupInfo>> GetGroupAsync(string id, CancellationToken cancellationToken = default)
    {
        BackupInfo backup = await GetAsync(id, cancellationToken);
        RequireRestorable(backup);
        if (backup.GroupChains.Count == 0)
        {
            throw new BackupException(
                ErrorCode.InvalidArgument,
                $"backup {id} is of a single volume; restore it with 'cairn backup restore'"
            );
        }

        BackupListing points = await BackupListing.ReadAsync([GetChain(id)], cancellationToken);
        List<BackupInfo> members = [];
        foreach ((string chain, string volume) in backup.Record!.Group)
        {
            BackupInfo? member = points.FindMember(backup, chain);
            if (member is null)
            {
                throw new BackupException(
                    ErrorCode.NotFound,
                    $"{volume} has no complete backup from the instant of {id}; "
                        + "choose another one, or restore the volumes separately"
                );
            }

            members.Add(member);
        }

        return members;
    }

    /// <summary>Writes a backup to a stream as a raw image.</summary>
    /// <param name="output">
    /// The destination. If it is seekable and positioned at its end, holes are skipped instead of written.
    /// </param>
    /// <param name="skippedDamage">If set, damaged data is written as zeros and recorded here, instead of being an error.</param>
    public Task RestoreAsync(
        BackupInfo backup,
        Stream output,
        IProgress<CopyProgress>? progress = null,
        LostRanges? skippedDamage = null,
        CancellationToken cancellationToken = default
    ) =>
        RawImageWriter.CopyAsync(
            new CopyEngine(progress),
            CreateSource(backup, startOffset: 0, skippedDamage),
            output,
            cancellationToken
        );

    /// <summary>Throws unless a backup is of a volume, and has the records that a restore needs. Its data is not checked.</summary>
    /// <exception cref="BackupException">The backup is incomplete, or one of its records is damaged.</exception>
    public static void RequireRestorable(BackupInfo backup)
    {
        RequireIntactRecords(backup);
        if (backup.IsOfBucket)
        {
            throw new BackupException(
                ErrorCode.InvalidArgument,
                $"backup {backup.Id} is of a bucket; restore it with --bucket"
            );
        }
    }

    internal static void RequireIntactRecords(BackupInfo backup)
    {
        string? defect = backup.FindDefect();
        if (defect is not null)
        {
            throw new BackupException(ErrorCode.DataCorrupt, $"cannot restore backup {backup.Id}: {defect}");
        }
    }

    /// <summary>
    /// Reads and checks everything that backups need. An object that several of them share is read once.
    /// </summary>
    /// <remarks>A chain is the set of all backups of one volume.</remarks>
    /// <param name="ids">
    /// The backups to verify. If empty, all are verified, except those that are being created or removed.
    /// </param>
    /// <param name="progress">Receives the bytes that have been checked.</param>
    public IAsyncEnumerable<BackupVerification> VerifyAsync(
        IReadOnlyCollection<string> ids,
        IProgress<long>? progress = null,
        CancellationToken cancellationToken = default
    ) => VerifyAndTrackAsync(ids, new VerificationProgress(progress, static (_, _, _) => { }), cancellationToken);

    /// <summary>
    /// Removes backups, and deletes the data that no other backup needs. No other backup is affected.
    /// </summary>
    /// <exception cref="BackupException">
    /// One of them is being restored, or neither exists nor has a tombstone, and none was removed. Or the space of a
    /// volume cannot be freed.
    /// </exception>
    public async Task RemoveAsync(IReadOnlyCollection<string> ids, CancellationToken cancellationToken = default)
    {
        await RequireNoRestoreAsync(ids, cancellationToken);

        // A chain is the set of all backups of one volume. Both steps below share these objects, because a chain
        // remembers the removals that it could not record on a full disk, and records them once it has freed space.
        IEnumerable<string> chainIds = ids.Where(BackupChain.IsBackupId).Select(BackupChain.GetChainId).Distinct();
        Dictionary<string, BackupChain> chains = chainIds.ToDictionary(static id => id, GetChain);

        BackupException? removalFailure = await CaptureFailureAsync(() =>
            RemoveRecordsAsync(ids, chains, cancellationToken)
        );

        // Space is freed even if the removal has failed, because this or an earlier one may have left unneeded data.
        BackupException? collectionFailure = await CaptureFailureAsync(() =>
            ForEachChainAsync(chains.Values, chain => chain.CollectAsync(cancellationToken))
        );

        foreach (string chain in chains.Keys)
        {
            await ReportRemovalAsync(chain, cancellationToken);
        }

        ThrowIfEitherFailed(ids, removalFailure, collectionFailure);
    }

    /// <summary>
    /// Lists the backups that <see cref="AdoptAsync"/> would take for the only ones of their volumes.
    /// </summary>
    public async Task<BackupAdoption> PlanAdoptionAsync(CancellationToken cancellationToken = default)
    {
        List<ChainState> states = await FindUncoveredAsync(cancellationToken);
        return await DescribeAdoptionAsync(states, cancellationToken);
    }

    /// <summary>
    /// Declares that a list of backups is complete, and deletes the data of their volumes that none of them needs.
    /// </summary>
    /// <param name="code">The code of the list, from <see cref="PlanAdoptionAsync"/>.</param>
    /// <exception cref="BackupException">
    /// The target shows a different list now, and nothing was changed. Or some volumes failed, and the others were
    /// adopted.
    /// </exception>
    public async Task<BackupAdoption> AdoptAsync(string code, CancellationToken cancellationToken = default)
    {
        List<ChainState> states = await FindUncoveredAsync(cancellationToken);
        BackupAdoption adoption = await DescribeAdoptionAsync(states, cancellationToken);
        if (adoption.Code != code)
        {
            throw new BackupException(
                ErrorCode.ConcurrentChange,
                $"the code '{code}' does not match the backups that the target shows now; "
                    + "run 'cairn backup adopt' without it to see them"
            );
        }

        await ForEachChainAsync(states, state => AdoptChainAsync(state, cancellationToken));
        foreach (string chain in adoption.Chains)
        {
            await ReportRemovalAsync(chain, cancellationToken);
        }

        return adoption;
    }

    public void Dispose() => _store.Dispose();

    internal static string FormatHeader(BackupObjectCodec codec) => $"{Header} {FormatVersion} {codec.KeyCheck}\n";

    internal static void RequireValidId(string id)
    {
        if (!BackupChain.IsBackupId(id))
        {
            throw CreateNotFound(id);
        }
    }

    /// <summary>Like <see cref="VerifyAsync"/>, but also reports the fraction that is done.</summary>
    internal async IAsyncEnumerable<BackupVerification> VerifyAndTrackAsync(
        IReadOnlyCollection<string> ids,
        VerificationProgress progress,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        bool verifiesAll = ids.Count == 0;
        var listing = verifiesAll ? ListAsync(volume: null, cancellationToken) : GetAllAsync(ids, cancellationToken);
        List<BackupInfo> backups = [];
        await foreach (BackupInfo listed in listing)
        {
            backups.Add(listed);
            progress.AddBackup();
        }

        ChainVerifier? verifier = null;
        string currentChain = "";
        foreach (BackupInfo backup in backups)
        {
            // Only the backups of one chain share objects, and those are listed together. So the objects that have been
            // checked are forgotten when the next chain begins.
            string chain = BackupChain.GetChainId(backup.Id);
            if (verifier is null || chain != currentChain)
            {
                currentChain = chain;
                verifier = new ChainVerifier(GetChain(chain), progress, isKnownIntact: static _ => false);
            }

            string? problem = await FindProblemAsync(verifier, backup, cancellationToken);
            progress.FinishBackup();
            if (problem is not null && verifiesAll)
            {
                // A backup that is being created or removed only looks damaged, so it is skipped.
                bool isProblemLasting = await IsProblemLastingAsync(backup, cancellationToken);
                if (!isProblemLasting)
                {
                    continue;
                }
            }

            yield return new BackupVerification(backup, problem ?? "");
        }
    }

    /// <param name="id">The ID of a volume, a chain or a backup.</param>
    internal BackupChain GetChain(string id) => new(_store, _codec, BackupChain.GetChainId(id));

    internal DescriptionHistory GetDescriptions(Guid cluster) => new(_store, _codec, cluster);

    /// <summary>Returns, for each cluster that has one, its newest intact description from a time or before.</summary>
    /// <param name="onDamaged">Receives the path of each damaged description that is skipped.</param>
    internal async Task<List<DatedDescription>> FindDescriptionsAsync(
        DateTimeOffset time,
        Action<string> onDamaged,
        CancellationToken token
    )
    {
        List<DatedDescription> descriptions = [];
        List<string> names = await _store.ListAsync(DescriptionHistory.ParentDirectory, token);
        foreach (Guid cluster in DescriptionHistory.ParseClusterIds(names).Distinct())
        {
            DatedDescription? found = await GetDescriptions(cluster).FindAsync(time, onDamaged, token);
            if (found is not null)
            {
                descriptions.Add(found);
            }
        }

        return descriptions;
    }

    /// <summary>Adds the related clusters to a description, and stores it unless the newest one is equal.</summary>
    internal async Task StoreDescriptionAsync(
        Guid cluster,
        ClusterDescription description,
        DateTimeOffset now,
        CancellationToken token
    )
    {
        List<DatedDescription> newest = await FindDescriptionsAsync(DateTimeOffset.MaxValue, static _ => { }, token);
        SortedSet<Guid> related = ClusterRelations.FindRelatedClusters(cluster, description, newest);

        ClusterDescription complete = description.Clone();
        complete.RelatedClusters.AddRange(related.Select(static id => id.ToString()));
        await GetDescriptions(cluster).AddIfChangedAsync(complete, now, token);
    }

    internal LockKeeper CreateLockKeeper(LockRule rule)
    {
        IVersionedStore bucket =
            _store as IVersionedStore
            ?? throw new BackupException(ErrorCode.NotSupported, "a directory has no object locks");
        return new LockKeeper(bucket, _codec, rule);
    }

    /// <summary>Returns the source that reads and checks the data of a backup. Everything else is zero.</summary>
    /// <param name="startOffset">See <see cref="ExtentSource.StartOffset"/>.</param>
    /// <inheritdoc cref="RequireRestorable" path="/exception"/>
    internal ExtentSource CreateSource(BackupInfo backup, long startOffset = 0, LostRanges? skippedDamage = null)
    {
        RequireRestorable(backup);
        SegmentReader reader = new(GetChain(backup.Id), backup, skippedDamage);
        return new ExtentSource(backup.Size, ExtentSource.StreamWindow, ListBatches) { StartOffset = startOffset };

        IAsyncEnumerable<ExtentBatch> ListBatches(CancellationToken token) =>
            reader.ReadAsync(startOffset, token).Where(batch => batch.End > startOffset);
    }

    private static BackupException CreateNotFound(string id) =>
        new(ErrorCode.NotFound, $"the target has no backup '{id}'; 'cairn backup ls' shows the IDs");

    /// <summary>Explains why a header file is not the expected one.</summary>
    private static BackupException CreateHeaderMismatch(string url, string found)
    {
        // The header is "NAME VERSION KEY-CHECK". If the name and the version are right, only the key can be wrong.
        if (found.Split(' ') is [Header, FormatVersion, string keyCheckAndNewline])
        {
            if (keyCheckAndNewline == $"{BackupObjectCodec.Unencrypted}\n")
            {
                return new BackupException(
                    ErrorCode.WrongKey,
                    $"the backups in {url} are not encrypted, but a key was specified"
                );
            }

            bool hasKeyCheck = keyCheckAndNewline.Length == BackupObjectCodec.KeyCheckDigits + 1;
            if (hasKeyCheck)
            {
                return new BackupException(
                    ErrorCode.WrongKey,
                    $"the backups in {url} are encrypted, and the key is wrong or missing; specify it with --key-file"
                );
            }
        }

        return new BackupException(
            ErrorCode.DataCorrupt,
            $"the file '{Header}' in {url} is corrupt, or was written by a newer release"
        );
    }

    /// <summary>
    /// Runs an action for each chain. Failures are reported at the end, so that one volume does not keep the space of
    /// the others from being freed.
    /// </summary>
    internal static async Task ForEachChainAsync<T>(IEnumerable<T> chains, Func<T, Task> action)
    {
        List<BackupException> failures = [];
        foreach (T chain in chains)
        {
            try
            {
                await action(chain);
            }
            catch (BackupException e)
            {
                failures.Add(e);
            }
        }

        if (failures.Count > 0)
        {
            string message = string.Join("; also, ", failures.Select(static failure => failure.Message).Distinct());
            throw new BackupException(failures[0].Code, message, failures[0]);
        }
    }

    /// <summary>Runs a step, and returns its failure instead of throwing it, or null if it succeeds.</summary>
    private static async Task<BackupException?> CaptureFailureAsync(Func<Task> step)
    {
        try
        {
            await step();
            return null;
        }
        catch (BackupException e)
        {
            return e;
        }
    }

    /// <summary>Reports the failures of removing backups and of freeing their space as one exception.</summary>
    private static void ThrowIfEitherFailed(
        IReadOnlyCollection<string> ids,
        BackupException? removalFailure,
        BackupException? collectionFailure
    )
    {
        if (collectionFailure is null)
        {
            if (removalFailure is not null)
            {
                ExceptionDispatchInfo.Throw(removalFailure);
            }

            return;
        }

        if (removalFailure is null)
        {
            string onlyCollection = $"removed {string.Join(", ", ids)}, but: {collectionFailure.Message}";
            throw new BackupException(collectionFailure.Code, onlyCollection, collectionFailure);
        }

        // Both steps have failed. If the reason is the same, it is reported only once.
        if (collectionFailure.Message == removalFailure.Message)
        {
            ExceptionDispatchInfo.Throw(collectionFailure);
        }

        string both = $"{removalFailure.Message}; also, {collectionFailure.Message}";
        throw new BackupException(removalFailure.Code, both, removalFailure);
    }

    /// <summary>Throws unless the content of a header file is the expected text.</summary>
    private static void RequireHeader(string url, byte[] content, string expected)
    {
        string found = Encoding.Latin1.GetString(content);
        if (found != expected)
        {
            throw CreateHeaderMismatch(url, found);
        }
    }

    /// <summary>Removes backups without freeing their space. If one of them is unknown, none is removed.</summary>
    /// <param name="chains">The chains of the backups, by ID.</param>
    private async Task RemoveRecordsAsync(
        IReadOnlyCollection<string> ids,
        Dictionary<string, BackupChain> chains,
        CancellationToken token
    )
    {
        string[] ordered = [.. ids.Distinct().Order(StringComparer.Ordinal)];
        foreach (string id in ordered)
        {
            await RequireKnownAsync(id, token);
        }

        foreach (string id in ordered)
        {
            BackupChain chain = chains[BackupChain.GetChainId(id)];
            await chain.RemoveAsync(BackupChain.GetName(id), token);
        }
    }

    private async Task RequireNoRestoreAsync(IReadOnlyCollection<string> ids, CancellationToken token)
    {
        if (ListRestoresAsync is null)
        {
            return;
        }

        List<OperationRecord> restores = await ListRestoresAsync(token);
        OperationRecord? restore = restores.Find(operation => ids.Contains(operation.Request.Backup));
        if (restore is not null)
        {
            throw new BackupException(
                ErrorCode.InUse,
                $"backup {restore.Request.Backup} is being restored to {restore.Request.Volume.Path}; "
                    + $"let that complete, or run 'cairn operation cancel {restore.Id}'"
            );
        }
    }

    /// <summary>
    /// Throws unless a backup exists or has a tombstone. Accepting the latter lets a removal be repeated.
    /// </summary>
    private async Task RequireKnownAsync(string id, CancellationToken token)
    {
        RequireValidId(id);
        string name = BackupChain.GetName(id);
        ChainState state = await GetChain(id).ReadStateAsync(token);
        if (!state.GetBackups().Contains(name) && !state.Has(name + ChainState.Tombstone))
        {
            throw CreateNotFound(id);
        }
    }

    private async Task AdoptChainAsync(ChainState confirmed, CancellationToken token)
    {
        bool isBusy = await IsBusyAsync(confirmed.Id, token);
        if (isBusy)
        {
            throw new BackupException(
                ErrorCode.InUse,
                $"cannot adopt backups/{confirmed.Id} while a backup of its volume is running; try again later"
            );
        }

        await GetChain(confirmed.Id).AdoptAsync(confirmed, token);
    }

    /// <summary>Returns whether a backup is known to be running for a chain.</summary>
    private async Task<bool> IsBusyAsync(string chain, CancellationToken token)
    {
        if (ListBusyChainsAsync is null)
        {
            return false;
        }

        IEnumerable<string> busy = await ListBusyChainsAsync(token);
        return busy.Contains(chain);
    }

    private async IAsyncEnumerable<BackupInfo> GetAllAsync(
        IEnumerable<string> ids,
        [EnumeratorCancellation] CancellationToken token
    )
    {
        foreach (string id in ids.Distinct().Order(StringComparer.Ordinal))
        {
            yield return await GetAsync(id, token);
        }
    }

    internal async Task<IEnumerable<string>> ListChainsAsync(string directory, CancellationToken token)
    {
        List<string> names = await _store.ListAsync(directory, token);
        return names.Where(BackupChain.IsChainId);
    }

    /// <summary>Returns the states of the chains that have data which their inventory does not cover.</summary>
    private async Task<List<ChainState>> FindUncoveredAsync(CancellationToken token)
    {
        List<ChainState> states = [];
        foreach (string chain in await ListChainsAsync("data", token))
        {
            ChainState state = await GetChain(chain).ReadStateAsync(token);
            if (state.Owners.Except(state.Inventory.Covered).Any())
            {
                states.Add(state);
            }
        }

        return states;
    }

    private async Task<BackupAdoption> DescribeAdoptionAsync(List<ChainState> states, CancellationToken token)
    {
        const int CodeBytes = 6;
        List<BackupInfo> backups = [];
        List<string> lost = [];
        foreach (ChainState state in states)
        {
            BackupInfo[] afterAdoption = await GetChain(state.Id).ListAsync(state.Adopt(), token);
            backups.AddRange(afterAdoption);
            lost.AddRange(state.GetLostBackups().Select(name => $"{state.Id}-{name}"));
        }

        // The code is a digest of everything that the user is asked to confirm.
        string[] chains = [.. states.Select(static state => state.Id)];
        string[] entries = [.. chains, .. backups.Select(static backup => backup.Id), "lost", .. lost];
        string list = string.Join(' ', entries);
        byte[] digest = SHA256.HashData(Encoding.ASCII.GetBytes(list));
        return new BackupAdoption(chains, backups, lost, Convert.ToHexStringLower(digest, 0, CodeBytes));
    }

    /// <summary>Checks that the target has a header file which matches the key.</summary>
    /// <param name="create">Whether to write the file if it is missing.</param>
    private async Task CheckHeaderAsync(string url, bool create, CancellationToken token)
    {
        string expected = FormatHeader(_codec);
        byte[]? content = await _store.ReadAsync(Header, token);
        if (content is not null)
        {
            RequireHeader(url, content, expected);
            return;
        }

        if (!create)
        {
            string advice =
                _store is IVersionedStore
                    ? "check the location, undo a deletion with 'cairn backup rewind'"
                    : "check the location and that it is mounted";
            throw new BackupException(
                ErrorCode.NotFound,
                $"{url} is not a backup target: its file '{Header}' is missing; "
                    + $"{advice}, or prepare it with 'cairn backup target add'"
            );
        }

        // The target may have lost only its header. The new one must then match the key of the existing backups.
        await RequireKeyMatchesBackupsAsync(url, token);
        await _store.WriteAsync(Header, Encoding.Latin1.GetBytes(expected), token);
    }

    /// <summary>
    /// Throws if a target without a header file has backups, and none of their start records can be read.
    /// </summary>
    private async Task RequireKeyMatchesBackupsAsync(string url, CancellationToken token)
    {
        bool hasBackups = await ListAsync(volume: null, token).AnyAsync(token);
        if (!hasBackups)
        {
            return;
        }

        bool isUnreadable = await ListAsync(volume: null, token)
            .AllAsync(static backup => backup.Record is null, token);
        if (isUnreadable)
        {
            throw new BackupException(
                ErrorCode.WrongKey,
                $"{url} contains backups that cannot be read with this key, or without one"
            );
        }
    }

    /// <summary>Whether a problem is lasting, and not caused by a backup or a removal that ran meanwhile.</summary>
    private async Task<bool> IsProblemLastingAsync(BackupInfo backup, CancellationToken token)
    {
        if (!backup.IsComplete)
        {
            bool isBusy = await IsBusyAsync(BackupChain.GetChainId(backup.Id), token);
            if (isBusy)
            {
                return false;
            }
        }

        BackupInfo[] current = await GetChain(backup.Id).ListAsync(token);
        return current.Any(listed => listed.Id == backup.Id && listed.IsComplete == backup.IsComplete);
    }

    /// <summary>Verifies one backup, and returns its problem, or null if it is complete and intact.</summary>
    private static async Task<string?> FindProblemAsync(
        ChainVerifier verifier,
        BackupInfo backup,
        CancellationToken token
    )
    {
        BackupFindings findings = await verifier.VerifyAsync(backup, token);

        // All data has been written, but the inventory (the list of the volume's backups) does not record that yet.
        if (findings.Problem is null && !backup.IsComplete)
        {
            return "it is incomplete: its data is intact, "
                + "but the inventory calls it unfinished until the volume's next backup";
        }

        return findings.Problem;
    }
}
