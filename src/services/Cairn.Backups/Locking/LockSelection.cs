using Cairn.Backups.Stores;

namespace Cairn.Backups.Locking;

/// <summary>Decides which versions in a chain's directories must stay locked. It does no I/O.</summary>
/// <remarks>
/// All versions of a needed object are locked. If an intruder has overwritten or deleted it, the original is an older
/// version, which must last until somebody notices.
/// </remarks>
internal sealed class LockSelection
{
    private readonly ChainReferences _references;
    private readonly HashSet<string> _backups;

    /// <summary>The backups whose data directories are needed entirely.</summary>
    private readonly HashSet<string> _owners;

    /// <summary>Whether the manifest of a backup cannot be read, so that it may need anything.</summary>
    private readonly bool _isAnythingNeeded;

    public LockSelection(ChainState state, ChainReferences references)
    {
        _references = references;
        _backups = [.. state.GetBackups()];
        _owners = [.. _backups, .. references.Starts.Values.SelectMany(static start => start.Resumes)];
        _isAnythingNeeded = _backups.Any(name => !references.Manifests.Contains(name) && !state.IsUnfinished(name));
    }

    /// <param name="versions">The versions of one object in backups/CHAIN, newest first.</param>
    public StoredVersion[] SelectRecords(StoredVersion[] versions)
    {
        // Each backup replaces the inventory twice, and a restore needs none of its versions.
        string file = Path.GetFileName(versions[0].Path);
        if (file == BackupChain.InventoryFile)
        {
            return _backups.Count > 0 ? versions[..1] : [];
        }

        // Without its tombstone, a removed backup that the inventory still names would look damaged.
        if (Path.GetExtension(file) == ChainState.Tombstone)
        {
            return versions[..1];
        }

        bool isRecord = Path.GetExtension(file) is ChainState.Start or ChainState.Manifest;
        return isRecord && _backups.Contains(Path.GetFileNameWithoutExtension(file)) ? versions : [];
    }

    /// <param name="versions">The versions of one object in data/CHAIN, newest first.</param>
    public StoredVersion[] SelectData(StoredVersion[] versions)
    {
        if (versions[0].Path.Split('/') is not [_, _, string owner, string name])
        {
            return [];
        }

        bool isNeeded = _owners.Contains(owner) || _references.Needed.Contains(new DataFile(owner, name));
        return isNeeded || _isAnythingNeeded ? versions : [];
    }
}
