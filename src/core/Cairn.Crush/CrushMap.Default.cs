using System.Collections.Immutable;
using Cairn.Crush.Editing;

namespace Cairn.Crush;

public sealed partial record CrushMap
{
    /// <summary>Ceph's default bucket types, from device to root.</summary>
    public static ImmutableSortedDictionary<int, string> DefaultTypes { get; } =
        new[] { "osd", "host", "chassis", "rack", "row", "pdu", "pod", "room", "datacenter", "zone", "region", "root" }
            .Select((name, id) => KeyValuePair.Create(id, name))
            .ToImmutableSortedDictionary();

    /// <summary>
    /// Creates the map of a new cluster: an empty root <c>default</c>, and <c>replicated_rule</c> with one replica per
    /// host.
    /// </summary>
    public static CrushMap CreateDefault() => CreateDefault("host");

    /// <inheritdoc cref="CreateDefault()"/>
    /// <param name="failureDomain">
    /// The bucket type across which replicas are separated. A single-host cluster uses <c>osd</c>.
    /// </param>
    public static CrushMap CreateDefault(string failureDomain)
    {
        var editor = new CrushEditor(new CrushMap { Types = DefaultTypes });
        editor.AddBucket("default", "root");
        editor.Rules.CreateReplicated("replicated_rule", "default", failureDomain);
        return editor.ToMap();
    }
}
