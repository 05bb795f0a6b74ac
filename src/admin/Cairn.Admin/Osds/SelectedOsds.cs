using System.Security.Cryptography;
using System.Text;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Commands;

namespace Cairn.Admin.Osds;

/// <summary>
/// The OSDs that some names referred to at one moment. A change to them does not reach an OSD that has joined one of
/// the hosts since, and is refused if one of the IDs now belongs to another OSD.
/// </summary>
public sealed class SelectedOsds
{
    private readonly SortedDictionary<int, ResourceReference> _references = [];

    internal SelectedOsds(OsdMap map, IReadOnlyList<int> ids, IEnumerable<string> names)
    {
        Ids = ids;
        DisplayName = string.Join(' ', names);
        foreach (int id in ids)
        {
            _references.Add(id, ResourceIdentity.Resolve(map, ResourceKind.Osd, $"osd.{id}"));
        }
    }

    /// <summary>The IDs, in the order in which they were named.</summary>
    public IReadOnlyList<int> Ids { get; }

    /// <summary>An opaque value that is the same for two selections only if they consist of the same OSDs.</summary>
    public string Identity
    {
        get
        {
            string osds = string.Join(' ', _references.Values.Select(static osd => $"{osd.Name}={osd.Identity}"));
            return Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(osds)));
        }
    }

    /// <summary>The names by which they were selected, for messages.</summary>
    internal string DisplayName { get; }

    /// <summary>Makes a command conditional on the identities of all these OSDs, and returns it.</summary>
    internal Command Bind(Command command)
    {
        foreach (ResourceReference osd in _references.Values)
        {
            command.Expect(ResourceKind.Osd, osd);
        }

        return command;
    }

    /// <summary>Returns the reference to one of these OSDs.</summary>
    internal ResourceReference GetReference(int id) => _references[id];
}
