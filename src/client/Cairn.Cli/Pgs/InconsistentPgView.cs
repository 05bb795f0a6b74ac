using Cairn.Cli.Shell;
using Cairn.Hosting.Wire;
using Cairn.Maps;

namespace Cairn.Cli.Pgs;

/// <summary>The inconsistent replicas of a PG that its primary can identify.</summary>
/// <param name="Errors">The number of known bad copies, including those of objects that are not listed.</param>
internal sealed record InconsistentPgView(string Pgid, uint Errors, IReadOnlyList<InconsistentObjectView> Objects)
{
    public static InconsistentPgView From(PgId pg, ListInconsistentReply reply) => new(
        pg.ToString(),
        reply.Errors,
        [.. reply.Objects.Select(static o => new InconsistentObjectView(
            o.Namespace, o.Name, o.Version, o.HasAuthoritativeOsd ? o.AuthoritativeOsd
                : null, [.. o.Copies.Select(static c => new BadReplicaView(c.Osd, [.. c.Errors]))]))]);

    public void Write(TextWriter output)
    {
        if (Objects.Count > 0)
        {
            TextTable table = new("OBJECT", "NAMESPACE", "BAD COPY", "ERRORS", "GOOD COPY");
            foreach (InconsistentObjectView item in Objects)
            {
                foreach (BadReplicaView copy in item.Copies)
                {
                    table.AddRow(item.Name, item.Namespace, $"osd.{copy.Osd}", string.Join(
                        ',', copy.Errors), item.GoodOsd is { } good ? $"osd.{good}"
                        : "");
                }
            }

            table.Write(output);
        }

        long unlisted = Errors - Objects.Sum(static o => (long)o.Copies.Count);
        if (unlisted > 0)
        {
            output.WriteLine(
                $"details are unavailable for {unlisted} more inconsistent replica(s); run 'cairn scrub --deep {Pgid}' to list them");
        }
        else if (Objects.Count == 0)
        {
            output.WriteLine($"no inconsistent objects have been found in pg {Pgid}");
        }
    }
}

/// <param name="GoodOsd">The OSD with the authoritative copy. Null if no copy is good, so that none can be repaired.</param>
internal sealed record InconsistentObjectView(
    string Namespace, string Name, string Version, int? GoodOsd, IReadOnlyList<BadReplicaView> Copies);

internal sealed record BadReplicaView(int Osd, IReadOnlyList<string> Errors);
