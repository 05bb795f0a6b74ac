using Cairn.Buckets.Index;

namespace Cairn.Buckets.Events;

/// <summary>An event in the index, which waits for its delivery to one endpoint.</summary>
/// <param name="Sequencer">
/// Hexadecimal digits. Among the events of a key, they sort in the order of the commits.
/// </param>
public sealed record QueuedEvent(string Key, string Endpoint, string Sequencer, EventRecord Record)
{
    /// <summary>The name of an endpoint cannot contain this character.</summary>
    private const char Separator = '/';

    internal string EntrySuffix => GetSuffixPrefix(Endpoint) + Sequencer;

    internal string EntryName => IndexNames.Format(Space.Event, Key, EntrySuffix);

    /// <summary>Returns what the suffixes of all entries for an endpoint start with.</summary>
    internal static string GetSuffixPrefix(string endpoint) => endpoint + Separator;

    /// <exception cref="CairnException">The entry was not written by a gateway.</exception>
    internal static QueuedEvent From(IndexItem item)
    {
        string[] parts = item.Suffix.Split(Separator, 2);
        if (parts.Length != 2 || item.Entry.Event is null)
        {
            throw new CairnException(CairnStatus.IoError, "the index contains an event that is damaged");
        }

        return new QueuedEvent(item.Key, Endpoint: parts[0], Sequencer: parts[1], item.Entry.Event);
    }
}
