using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Cli.Scrub;

/// <summary>Explains why scrubs don't start. A PG postpones them until it is clean, which may take as long as an OSD is down.</summary>
internal sealed class HeldBack(TextWriter notes)
{
    private readonly HashSet<PgId> _told = [];

    /// <summary>Prints the reason, once for each PG.</summary>
    /// <param name="waiting">PGs that were told to scrub, and have not.</param>
    /// <param name="mapAsync">Asked only if there is something to say.</param>
    public async Task TellAsync(IEnumerable<PgStat> waiting, Func<Task<OsdMap>> mapAsync)
    {
        List<PgStat> held = [.. waiting.Where(s => !s.State.Split('+').Contains("clean") && _told.Add(new PgId(s.Pool, s.Seed)))];
        if (held.Count == 0)
        {
            return;
        }

        OsdMap map = await mapAsync();
        IEnumerable<OsdId> all = Enumerable.Range(0, map.Osds.Length).Select(static i => new OsdId(i));
        List<OsdId> down = [.. all.Where(o => map.Osd(o) is { Up: false, In: true })];
        string example = $"{new PgId(held[0].Pool, held[0].Seed)} is {held[0].State}";
        await notes.WriteLineAsync(
            (held.Count == 1 ? $"{example}: it is scrubbed when it is clean" : $"{held.Count} PGs are scrubbed when clean: {example}")
            + (down.Count == 0 ? "" : $"; {string.Join(", ", down)} {(down.Count == 1 ? "is" : "are")} down"));
    }
}
