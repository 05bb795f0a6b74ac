using Cairn.Maps;
using Cairn.Maps.Auth;

namespace Cairn.Cli.Auth;

/// <param name="OpenTokens">How many tokens for this client have not been used yet.</param>
internal sealed record CapsView(string Entity, string Mon, string Osd, int OpenTokens)
{
    public static CapsView Of(OsdMap map, string entity)
    {
        ClientCaps caps = ClientCaps.Of(map, entity);
        return new CapsView(entity, caps.Mon, caps.Osd, map.Keys.Invitations.Count(i => i.Entity == entity));
    }

    /// <summary>As Ceph prints them.</summary>
    public void Write(TextWriter output)
    {
        output.WriteLine(Entity);
        WriteCaps(output, "mon", Mon);
        WriteCaps(output, "osd", Osd);
        if (OpenTokens > 0)
        {
            output.WriteLine($"\ttokens: {OpenTokens} not used yet");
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
