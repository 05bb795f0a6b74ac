using Cairn.Maps;
using Cairn.Maps.Auth;

namespace Cairn.Cli.Auth;

/// <param name="OpenTokens">The number of unused join tokens for this client.</param>
internal sealed record CapsView(string Entity, string Mon, string Osd, int OpenTokens)
{
    public static CapsView From(OsdMap map, string entity)
    {
        ClientCaps caps = ClientCaps.Get(map, entity);
        return new CapsView(entity, caps.Mon, caps.Osd, map.Revocations.JoinTokens.Count(i => i.Entity == entity));
    }

    /// <summary>Writes the capabilities in Ceph's format.</summary>
    public void Write(TextWriter output)
    {
        output.WriteLine(Entity);
        WriteCaps(output, "mon", Mon);
        WriteCaps(output, "osd", Osd);
        if (OpenTokens > 0)
        {
            output.WriteLine($"\ttokens: {OpenTokens} unused");
        }
    }

    private static void WriteCaps(TextWriter output, string service, string caps)
    {
        if (caps.Length > 0)
        {
            output.WriteLine($"\tcaps: [{service}] {caps}");
        }
    }
}
