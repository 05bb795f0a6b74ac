using System.Buffers;
using System.Runtime.CompilerServices;
using System.Runtime.ExceptionServices;
using System.Security.Cryptography;
using System.Text;
using Cairn.Backups.Format;
using Cairn.Backups.Stores;

namespace Cairn.Backups;

/// <summary>
/// The backups in one target. Listing, verifying, reading and removing them needs no cluster. Thread-safe.
/// </summary>
/// <remarks>
/// A method throws <see cref="BackupException"/> if the target is unreachable, or an object that it needs is damaged.
/// </remarks>
public sealed class BackupRepository : IDisposable
{
    internal const string Header = "cairn-backups";

    private readonly IBackupStore _store;
    private readonly BackupObjectCodec _codec;

    internal BackupRepository(IBackupStore store, BackupObjectCodec codec) => (_store, _codec) = (store, codec);

    /// <summary>
    /// Returns the chains that a backup is running for. They are not adopted, and may have unfinished backups.
    /// </summary>
    internal Func<CancellationToken, Task<IEnumerable<string>>>? ListBusyChainsAsync { get; set; }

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
            foreach (BackupInfo backup in volume is null || backups.Any(b => b.Volume == volume) ? backups : [])
            {
                yield return backup;
            }
        }
    }

    /// <summary>Finds a backup by its ID.</summary>
    public async Task<BackupInfo> GetAsync(string id, CancellationToken cancellationToken = default) =>
        (BackupChain.IsBackupId(id) ? await GetChain(id).ListAsync(cancellationToken) : []).FirstOrDefault(backup =>
            backup.Id == id
        ) ?? throw CreateNotFound(id);

    /// <summary>Reads and checks the data of a backup, in ascending order. Everything else is zero.</summary>
    /// <exception cref="BackupException">The backup lacks one of its records. This is thrown at once.</exception>
    public IAsyncEnumerable<(long Offset, ReadOnlyMemory<byte> Data)> ReadAsync(
        BackupInfo backup,
        CancellationToken cancellationToken = default
    ) =>
        FindDefect(backup) is { } defect
            ? throw new BackupException(ErrorCode.DataCorrupt, $"cannot restore backup {backup.Id}: {defect}")
            : ReadSegmentsAsync(backup, cancellationToken);

    /// <summary>
    /// Creates a volume from a backup. If that fails, the volume is removed; if it is interrupted, it cannot be opened.
    /// </summary>
    /// <param name="progress">Receives the bytes that have been written.</param>
    public Task<VolumeInfo> RestoreAsync(
        BackupInfo backup,
        VolumePool pool,
        string name,
        IProgress<long>? progress = null,
        CancellationToken cancellationToken = default
    ) =>
        pool.Transfer.ImportExtentsAsync(
            name,
            backup.Size,
            ReadAsync(backup, cancellationToken),
            backup.Record!.ObjectSize,
            progress,
            cancellationToken
        );

    /// <summary>
    /// Reads and checks everything that backups need. An object that several of them share is read once.
    /// </summary>
    /// <param name="ids">
    /// The backups to verify. If empty, all are verified, except those that are being created or removed.
    /// </param>
    /// <param name="progress">Receives the bytes that have been checked.</param>
    public async IAsyncEnumerable<BackupVerification> VerifyAsync(
        IReadOnlyCollection<string> ids,
        IProgress<long>? progress = null,
        [EnumeratorCancellation] CancellationToken cancellationToken = default
    )
    {
        HashSet<(string Owner, long Segment, int Pack)> intact = [];
        string previous = "";
        await foreach (
            BackupInfo backup in ids.Count == 0
                ? ListAsync(null, cancellationToken)
                : GetAllAsync(ids, cancellationToken)
        )
        {
            (intact, previous) = (
                previous == backup.Id[..BackupChain.IdLength] ? intact : [],
                backup.Id[..BackupChain.IdLength]
            );
            string? problem = FindDefect(backup) ?? await FindDamageAsync(backup, intact, progress, cancellationToken);
            if (problem is null && !backup.IsComplete)
            {
                problem =
                    "it is incomplete: its data is intact, but the inventory calls it unfinished until the volume's next backup";
            }

            if (problem is null || ids.Count > 0 || await IsSettledAsync(backup, cancellationToken))
            {
                yield return new(backup, problem ?? "");
            }
        }
    }

    /// <summary>
    /// Removes backups, and deletes the data that no other backup needs. No other backup is affected.
    /// </summary>
    /// <exception cref="BackupException">
    /// One of them neither exists nor has a tombstone, and none was removed. Or the space of a volume cannot be freed.
    /// </exception>
    public async Task RemoveAsync(IReadOnlyCollection<string> ids, CancellationToken cancellationToken = default)
    {
        // The same instance must remove and collect, because it remembers the removals that a full target could not
        // record.
        Dictionary<string, BackupChain> chains = ids.Where(BackupChain.IsBackupId)
            .Select(static id => id[..BackupChain.IdLength])
            .Distinct()
            .ToDictionary(static id => id, GetChain);
        BackupException? removalFailure = null;
        try
        {
            string[] ordered = [.. ids.Distinct().Order(StringComparer.Ordinal)];
            foreach (string id in ordered)
            {
                await RequireKnownAsync(id, cancellationToken);
            }

            foreach (string id in ordered)
            {
                await chains[id[..BackupChain.IdLength]].RemoveAsync(BackupChain.GetName(id), cancellationToken);
            }
        }
        catch (BackupException e)
        {
            removalFailure = e;
        }

        try
        {
            // Even if a backup does not exist, because an interrupted removal may have left its data.
            await ForEachChainAsync(chains.Values, chain => chain.CollectAsync(cancellationToken));
        }
        catch (BackupException e) when (removalFailure is null)
        {
            throw new BackupException(e.Code, $"removed {string.Join(", ", ids)}, but: {e.Message}", e);
        }
        catch (BackupException e) when (e.Message != removalFailure!.Message)
        {
            throw new BackupException(
                removalFailure.Code,
                $"{removalFailure.Message}; also, {e.Message}",
                removalFailure
            );
        }

        if (removalFailure is not null)
        {
            ExceptionDispatchInfo.Throw(removalFailure);
        }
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
                $"the code '{code}' does not match the backups that the target shows now; run 'cairn backup adopt' without it to see them"
            );
        }

        await ForEachChainAsync(states, state => AdoptChainAsync(state, cancellationToken));
        return adoption;
    }

    public void Dispose() => _store.Dispose();

    /// <param name="id">The ID of a volume, a chain or a backup.</param>
    internal BackupChain GetChain(string id) => new(_store, _codec, id[..BackupChain.IdLength]);

    private static string? FindDefect(BackupInfo backup)
    {
        if (backup.Damage != "")
        {
            return backup.Damage;
        }

        return backup.HasBothRecords
            ? null
            : "it is incomplete: it is running or was interrupted, or its manifest is missing";
    }

    private static BackupException CreateNotFound(string id) =>
        new(ErrorCode.NotFound, $"the target has no backup '{id}'; 'cairn backup ls' shows the IDs");

    /// <summary>
    /// Reports failures at the end, so that one volume does not keep the space of the others from being freed.
    /// </summary>
    private static async Task ForEachChainAsync<T>(IEnumerable<T> chains, Func<T, Task> action)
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

    /// <summary>Accepts a backup that has a tombstone, so that a removal can be repeated.</summary>
    private async Task RequireKnownAsync(string id, CancellationToken token)
    {
        if (!BackupChain.IsBackupId(id))
        {
            throw CreateNotFound(id);
        }

        string name = BackupChain.GetName(id);
        ChainState state = await GetChain(id).ReadStateAsync(token);
        if (!state.GetBackups().Contains(name) && !state.Has(name + ChainState.Tombstone))
        {
            throw CreateNotFound(id);
        }
    }

    private async Task AdoptChainAsync(ChainState confirmed, CancellationToken token)
    {
        if (await IsBusyAsync(confirmed.Id, token))
        {
            throw new BackupException(
                ErrorCode.InUse,
                $"cannot adopt backups/{confirmed.Id} while a backup of its volume is running; try again later"
            );
        }

        await GetChain(confirmed.Id).AdoptAsync(confirmed, token);
    }

    private async Task<bool> IsBusyAsync(string chain, CancellationToken token)
    {
        if (ListBusyChainsAsync is null)
        {
            return false;
        }

        IEnumerable<string> busy = await ListBusyChainsAsync(token);
        return busy.Contains(chain);
    }

    private IAsyncEnumerable<BackupInfo> GetAllAsync(IEnumerable<string> ids, CancellationToken token) =>
        ids.Distinct()
            .Order(StringComparer.Ordinal)
            .ToAsyncEnumerable()
            .Select(async (string id, CancellationToken _) => await GetAsync(id, token));

    private async Task<IEnumerable<string>> ListChainsAsync(string directory, CancellationToken token) =>
        (await _store.ListAsync(directory, token)).Where(static c =>
            c.Length == BackupChain.IdLength && c.All(char.IsAsciiHexDigitLower)
        );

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
            backups.AddRange(await GetChain(state.Id).ListAsync(state.Adopt(), token));
            lost.AddRange(state.GetLostBackups().Select(name => $"{state.Id}-{name}"));
        }

        string[] chains = [.. states.Select(static state => state.Id)];
        string[] entries = [.. chains, .. backups.Select(static backup => backup.Id), "lost", .. lost];
        string list = string.Join(' ', entries);
        byte[] digest = SHA256.HashData(Encoding.ASCII.GetBytes(list));
        return new BackupAdoption(chains, backups, lost, Convert.ToHexStringLower(digest, 0, CodeBytes));
    }

    private async Task CheckHeaderAsync(string url, bool create, CancellationToken token)
    {
        string expected = $"{Header} 1 {_codec.KeyCheck}\n";
        string? found = await _store.ReadAsync(Header, token) is { } content
            ? Encoding.Latin1.GetString(content)
            : null;
        if (found is null && create)
        {
            if (
                await ListAsync(null, token).AnyAsync(token)
                && await ListAsync(null, token).AllAsync(static b => b.Record is null, token)
            )
            {
                throw new BackupException(
                    ErrorCode.WrongKey,
                    $"{url} contains backups that cannot be read with this key, or without one"
                );
            }

            await _store.WriteAsync(Header, Encoding.Latin1.GetBytes(expected), token);
        }
        else if (found != expected)
        {
            throw found?.Split(' ') switch
            {
                null => new BackupException(
                    ErrorCode.NotFound,
                    $"{url} is not a backup target: its file '{Header}' is missing; check the location and that it is mounted, "
                        + "or prepare it with 'cairn backup target add'"
                ),
                [Header, "1", "unencrypted\n"] => new(
                    ErrorCode.WrongKey,
                    $"the backups in {url} are not encrypted, but a key was specified"
                ),
                [Header, "1", { Length: 33 }] => new(
                    ErrorCode.WrongKey,
                    $"the backups in {url} are encrypted, and the key is wrong or missing; specify it with --key-file"
                ),
                _ => new(
                    ErrorCode.DataCorrupt,
                    $"the file '{Header}' in {url} is corrupt, or was written by a newer release"
                ),
            };
        }
    }

    /// <summary>Whether a problem is lasting, and not caused by a backup or a removal that ran meanwhile.</summary>
    private async Task<bool> IsSettledAsync(BackupInfo backup, CancellationToken token) =>
        (backup.IsComplete || !await IsBusyAsync(backup.Id[..BackupChain.IdLength], token))
        && (await GetChain(backup.Id).ListAsync(token)).Any(now =>
            (now.Id, now.IsComplete) == (backup.Id, backup.IsComplete)
        );

    private async Task<string?> FindDamageAsync(
        BackupInfo backup,
        HashSet<(string, long, int)> intact,
        IProgress<long>? progress,
        CancellationToken token
    )
    {
        BackupChain chain = GetChain(backup.Id);
        try
        {
            foreach (SegmentObjects segment in await chain.ReadManifestAsync(backup.Name, token))
            {
                if (!intact.Contains((segment.Owner, segment.Number, -1)))
                {
                    SegmentIndex index = await chain.ReadIndexAsync(segment.Owner, segment.Number, backup.Size, token);
                    await Parallel.ForEachAsync(
                        index.Packs.Where(pack => !intact.Contains((pack.Owner, segment.Number, pack.Number))),
                        BackupChain.InParallel(token),
                        async (pack, limit) =>
                        {
                            byte[] data = await chain.ReadPackAsync(segment.Number, pack, limit);
                            progress?.Report(data.Length);
                        }
                    );
                    intact.UnionWith(index.Packs.Select(pack => (pack.Owner, segment.Number, pack.Number)));
                    intact.Add((segment.Owner, segment.Number, -1));
                }
            }

            return null;
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            return e.Message;
        }
    }

    private async IAsyncEnumerable<(long, ReadOnlyMemory<byte>)> ReadSegmentsAsync(
        BackupInfo backup,
        [EnumeratorCancellation] CancellationToken token
    )
    {
        const int Block = SegmentMap.BlockBytes;
        BackupChain chain = GetChain(backup.Id);

        // The buffer needs no clearing, because only the blocks that have just been copied into it are returned.
        using IMemoryOwner<byte> rented = MemoryPool<byte>.Shared.Rent((int)Math.Min(backup.Size, SegmentMap.Bytes));
        Memory<byte> buffer = rented.Memory;
        foreach (SegmentObjects segment in await chain.ReadManifestAsync(backup.Name, token))
        {
            SegmentIndex index = await chain.ReadIndexAsync(segment.Owner, segment.Number, backup.Size, token);
            await Parallel.ForEachAsync(
                index.Extents.GroupBy(static e => e.Pack),
                BackupChain.InParallel(token),
                async (extents, limit) =>
                {
                    byte[] pack = await chain.ReadPackAsync(segment.Number, index.Packs[extents.Key], limit);
                    foreach (SegmentIndex.Types.Extent extent in extents)
                    {
                        pack.AsMemory(extent.PackBlock * Block, extent.Count * Block)
                            .CopyTo(buffer[(extent.Block * Block)..]);
                    }
                }
            );
            foreach (
                int[] blocks in index
                    .Extents.SelectMany(static e => Enumerable.Range(e.Block, e.Count))
                    .GroupBy(static block => block / SegmentMap.PackBlocks, static (_, blocks) => blocks.ToArray())
            )
            {
                foreach ((int at, int count) in SegmentMap.FindRuns(blocks))
                {
                    int start = blocks[at] * Block;
                    yield return (
                        (segment.Number * SegmentMap.Bytes) + start,
                        buffer.Slice(start, count * Block).ToArray()
                    );
                }
            }
        }
    }
}
