using Cairn.Buckets.Export;
using Cairn.Common;

namespace Cairn.Backups.Archives;

/// <summary>The keys that one backup could not read. It has the next backup try them again.</summary>
/// <param name="changes">Null if the backup has no new cursor.</param>
internal sealed class OmittedKeys(ChangeSet? changes)
{
    private const int MaxExamples = 3;

    private readonly List<string> _examples = [];

    public long Count { get; private set; }

    /// <summary>Whether the change feed has all of them. Otherwise the next backup must compare all keys.</summary>
    public bool ArePostponed { get; private set; } = true;

    public async Task AddAsync(string key, string reason, CancellationToken token)
    {
        Count++;
        if (_examples.Count < MaxExamples)
        {
            _examples.Add($"'{key}' ({reason})");
        }

        ArePostponed = ArePostponed && await TryPostponeAsync(key, token);
    }

    /// <summary>Names the first keys, each with its reason.</summary>
    public string Describe() => PrintableText.Sanitize(string.Join(", ", _examples));

    private async Task<bool> TryPostponeAsync(string key, CancellationToken token)
    {
        if (changes is null)
        {
            return false;
        }

        try
        {
            await changes.PostponeAsync(key, token);
            return true;
        }
        catch (NoSpaceException)
        {
            return false;
        }
    }
}
