using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Cairn.Client;

namespace Cairn.Volumes.Writing;

/// <summary>The volumes that a client writes. The cluster sees the client as one writer, however often it has opened a volume.</summary>
internal sealed class VolumeBook
{
    private static readonly ConditionalWeakTable<CairnClient, VolumeBook> s_books = [];

    /// <summary>The holder of each volume in this process, by id. With two holders, neither would know what the other writes.</summary>
    public ConcurrentDictionary<string, object> Held { get; } = [];

    public static VolumeBook Of(CairnClient client) => s_books.GetOrCreateValue(client);
}
