using System.Collections.Concurrent;
using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Nbd.Protocol;
using Cairn.Objects.Operations;
using Cairn.Volumes;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Serving;

/// <summary>The volumes as exports: POOL/VOLUME, opened when the first client comes and closed when the last has left.</summary>
/// <param name="client">Through which all are served.</param>
/// <param name="only">Those that clients may have; none: all that there are.</param>
/// <param name="isReadOnly">Nobody may write.</param>
/// <param name="isShared">All may be written by other hosts at the same time, not only those that a client asks for so.</param>
/// <param name="place">Where clients find this server, and the one before it.</param>
/// <param name="writers">Those of this process.</param>
internal sealed class Exports(
    CairnClient client, IReadOnlyList<ExportName> only, bool isReadOnly, bool isShared, string place, LocalWriters writers, ILogger logger)
{
    private readonly ConcurrentDictionary<long, VolumePool> _pools = [];
    private readonly Lock _lock = new();
    private readonly Dictionary<string, Export> _open = [];

    /// <summary>Which clients may write.</summary>
    public Comebacks Comebacks { get; } = new(place, writers);

    /// <summary>Those that are in use.</summary>
    public IReadOnlyList<Export> Open
    {
        get
        {
            lock (_lock)
            {
                return [.. _open.Values];
            }
        }
    }

    /// <summary>What there is of an export, without opening it.</summary>
    /// <param name="by">Who asks; null: somebody on this machine.</param>
    /// <param name="tellsSnapshots">See <see cref="ExportInfo.Snapshots"/>.</param>
    /// <exception cref="ExportException">He can't have it.</exception>
    public async Task<ExportInfo> DescribeAsync(string name, ClientRights? by, bool tellsSnapshots, CancellationToken cancellationToken)
    {
        (VolumePool pool, string volume, _) = await FindAsync(name, cancellationToken).ConfigureAwait(false);
        VolumeInfo info = await FindInfoAsync(pool, volume, cancellationToken).ConfigureAwait(false);
        return !MayUse(info, by) ? throw Forbidden(name, by) : new ExportInfo(info.ToString(), info.Size, IsReadOnly(info))
        {
            Snapshots = tellsSnapshots ? await FindEarlierAsync(pool, info, cancellationToken).ConfigureAwait(false) : [],
        };
    }

    /// <summary>Opens an export, or shares it with who has it open. To be given to <see cref="CloseAsync"/>.</summary>
    /// <inheritdoc cref="DescribeAsync" path="/exception"/>
    public async Task<Export> OpenAsync(string name, ClientRights? by, CancellationToken cancellationToken)
    {
        (VolumePool pool, string volume, bool shares) = await FindAsync(name, cancellationToken).ConfigureAwait(false);
        return await OpenAsync(
            pool, () => FindInfoAsync(pool, volume, cancellationToken), shares, by, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Opens a volume for somebody on this machine, whatever it is called now.</summary>
    /// <exception cref="VolumeNotFoundException">It is no more.</exception>
    public async Task<Export> OpenAsync(long poolId, string id, bool shares, CancellationToken cancellationToken)
    {
        string name = client.Map.Pools.GetValueOrDefault(poolId)?.Name
            ?? throw new VolumeNotFoundException($"pool {poolId} of volume {id} is no more");
        VolumePool pool = await PoolAsync(name, cancellationToken).ConfigureAwait(false);
        return await OpenAsync(pool, () => pool.GetByIdAsync(id, cancellationToken), shares, by: null, cancellationToken)
            .ConfigureAwait(false);
    }

    /// <param name="mayReturn">Who used it may come back here, and go on where he was.</param>
    public async Task CloseAsync(Export export, bool mayReturn = false)
    {
        lock (_lock)
        {
            export.Volume.UsersMayReturn = mayReturn; // The last to leave decides.
            if (--export.Users > 0)
            {
                return;
            }
        }

        try
        {
            await export.Volume.DisposeAsync().ConfigureAwait(false);
        }
        finally
        {
            lock (_lock)
            {
                if (_open.GetValueOrDefault(export.Volume.Info.Key) == export)
                {
                    _open.Remove(export.Volume.Info.Key);
                }
            }

            export.SetClosed();
        }
    }

    /// <summary>All that this client may have.</summary>
    public async Task<IReadOnlyList<string>> ListAsync(ClientRights? by, CancellationToken cancellationToken)
    {
        List<string> names = [];
        foreach (string pool in only.Count > 0
            ? only.Select(static n => n.Pool).Distinct()
            : client.Map.Pools.Values.Select(static p => p.Name))
        {
            try
            {
                VolumePool volumes = await PoolAsync(pool, cancellationToken).ConfigureAwait(false);
                await foreach (VolumeInfo volume in volumes.ListAsync(cancellationToken).ConfigureAwait(false))
                {
                    if (MayUse(volume, by) && (only.Count == 0 || only.Any(n => n.ToString() == volume.ToString())))
                    {
                        names.Add(volume.ToString());
                    }
                }
            }
            catch (CairnException e) when (e.Status is CairnStatus.PermissionDenied or CairnStatus.NoSuchPool)
            {
                // Not a pool of ours.
            }
        }

        return names;
    }

    /// <summary>Whether he may still use it, by the newest map: capabilities are taken away from those who are connected, too.</summary>
    public bool MayUse(VolumeInfo volume, ClientRights? by) =>
        by is null || (client.Map is var map && !by.IsBanned(map, 0)
            && by.CapsIn(map).Allows(IsReadOnly(volume) ? Access.Read : Access.Read | Access.Write, volume.Pool, volume.Namespace, ""));

    /// <summary>Logs what volumes wait for, when that changes.</summary>
    public void Report()
    {
        foreach (Export export in Open)
        {
            string? reason = export.Volume.WaitsFor;
            if (reason is not null && export.Reported is null)
            {
                logger.VolumeWaits(export.Volume.Info.ToString(), reason);
            }
            else if (reason is null && export.Reported is not null)
            {
                logger.VolumeGoesOn(export.Volume.Info.ToString());
            }

            export.Reported = reason;
        }
    }

    private async Task<Export> OpenAsync(
        VolumePool pool, Func<Task<VolumeInfo>> find, bool shares, ClientRights? by, CancellationToken cancellationToken)
    {
        while (true)
        {
            VolumeInfo info = await find().ConfigureAwait(false);
            if (!MayUse(info, by))
            {
                throw Forbidden(info.ToString(), by);
            }

            bool isToShare = shares && !IsReadOnly(info);
            if (TryShare(info.Key, out Export? shared))
            {
                if (!isToShare || shared!.Volume.IsShared)
                {
                    return shared!;
                }

                await CloseAsync(shared).ConfigureAwait(false);
                throw new ExportException(OptionReply.Policy, $"{info} is in use here by clients that do not share it with other hosts");
            }

            if (shared is not null)
            {
                // One process has a volume once: who closes it would else take it from who opens it.
                await shared.Closed.WaitAsync(cancellationToken).ConfigureAwait(false);
                continue;
            }

            Volume volume = await (info.Snapshot.Length > 0
                ? pool.Snapshots.OpenAsync(info.Name, info.Snapshot, cancellationToken)
                : pool.OpenAsync(info.Name, isReadOnly, isToShare, cancellationToken)).ConfigureAwait(false);
            Export opened = new(pool, volume) { Users = 1 };
            lock (_lock)
            {
                if (_open.TryAdd(info.Key, opened))
                {
                    return opened;
                }
            }

            await opened.Volume.DisposeAsync().ConfigureAwait(false);
        }
    }

    /// <returns>Whether it may be used; if not, it is being closed, or there is none.</returns>
    private bool TryShare(string key, out Export? export)
    {
        lock (_lock)
        {
            if (_open.TryGetValue(key, out export) && export.Users > 0 && export.Volume.Lost.IsCompleted)
            {
                // Who has it still may read. Who comes now opens it anew, and may write it again.
                _open.Remove(key);
                export = null;
            }

            bool isShared = export?.Users > 0;
            if (isShared)
            {
                export!.Users++;
            }

            return isShared;
        }
    }

    private async Task<(VolumePool Pool, string Volume, bool Shares)> FindAsync(string name, CancellationToken cancellationToken)
    {
        ExportName? wanted = name.Length == 0 && only.Count == 1 ? only[0] : ExportName.Parse(name);
        string? volume = wanted?.ToString().Split('@')[0]; // Who may have a volume may have its snapshots.
        ExportName[] offered = [.. only.Where(n => n.ToString() == volume || n == wanted)];
        if (wanted is not { } found || (only.Count > 0 && offered.Length == 0))
        {
            throw new ExportException(
                OptionReply.Unknown, $"there is no export '{name}': they are called POOL/VOLUME, or POOL/VOLUME:shared");
        }

        bool shares = isShared || found.IsShared || offered.Any(static n => n.IsShared);
        return (await PoolAsync(found.Pool, cancellationToken).ConfigureAwait(false), found.Volume, shares);
    }

    private async Task<VolumePool> PoolAsync(string name, CancellationToken cancellationToken)
    {
        long? id = client.Map.FindPool(name)?.Id;
        if (id is { } known && _pools.TryGetValue(known, out VolumePool? pool))
        {
            return pool;
        }

        pool = await VolumePool.OpenAsync(client, name, place, cancellationToken).ConfigureAwait(false);
        return _pools.GetOrAdd(pool.Id, pool);
    }

    private bool IsReadOnly(VolumeInfo volume) => isReadOnly || volume.Snapshot.Length > 0;

    /// <param name="volume">Its name, and behind it perhaps "@" and a snapshot's.</param>
    private static async Task<VolumeInfo> FindInfoAsync(VolumePool pool, string volume, CancellationToken cancellationToken) =>
        volume.Split('@', 2) is [var name, var snapshot]
            ? (await pool.Snapshots.GetAsync(name, snapshot, cancellationToken).ConfigureAwait(false)).Volume
            : await pool.GetAsync(volume, cancellationToken).ConfigureAwait(false);

    private static async Task<IReadOnlyList<KeyValuePair<string, long>>> FindEarlierAsync(
        VolumePool pool, VolumeInfo volume, CancellationToken cancellationToken) =>
        [
            .. (await pool.Snapshots.ListAsync(volume.Name, cancellationToken).ConfigureAwait(false))
                .TakeWhile(s => s.Label != volume.Snapshot).Select(static s => KeyValuePair.Create(s.Label, s.Id)),
        ];

    private static ExportException Forbidden(string name, ClientRights? by) =>
        new(OptionReply.Policy, $"{by?.Entity} may not use '{name}': see 'cairn auth get {by?.Entity}'");
}
