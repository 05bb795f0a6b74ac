using Cairn.Common;

namespace Cairn.Maps.Commands;

public sealed partial class Command
{
    /// <summary>
    /// Makes the monitors refuse this command if the name no longer has the identity in the reference. A reference
    /// without an identity adds no condition.
    /// </summary>
    public void Expect(ResourceKind kind, ResourceReference resource)
    {
        if (resource.Identity is null)
        {
            return;
        }

        ExpectedIdentity expected = new()
        {
            Kind = kind,
            Name = resource.Name,
            Identity = resource.Identity,
        };
        Expected.Add(expected);
    }

    /// <summary>Makes the monitors refuse this command if the name no longer means what it does in this map.</summary>
    public void Expect(ResourceKind kind, string name, OsdMap map) =>
        Expect(kind, ResourceIdentity.Resolve(map, kind, name));
}
