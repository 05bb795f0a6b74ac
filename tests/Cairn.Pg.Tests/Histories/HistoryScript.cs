using System.Globalization;
using System.Text;
using Cairn.Maps;
using Cairn.Objects.Operations;
using Cairn.Pg.Messages;
using Cairn.Pg.Tests.Cluster;

namespace Cairn.Pg.Tests.Histories;

/// <summary>
/// Replays a history. Lines that begin with <c>&gt;</c> are commands for the cluster, those that begin with <c>#</c>
/// are comments, and all others are the resulting output.
/// </summary>
internal sealed class HistoryScript
{
    private readonly StringBuilder _text = new();
    private readonly Dictionary<(OsdId, PgId), string> _states = [];
    private TestCluster _cluster = new(3, 0, 1, 2);
    private string _lostMessageType = "";
    private Epoch _shownEpoch;
    private int _shownEvents;
    private int _shownReplies;

    public static string Run(string transcript)
    {
        var script = new HistoryScript();
        foreach (string line in transcript.Split('\n'))
        {
            if (line.StartsWith('#'))
            {
                script._text.Append(line).Append('\n');
            }
            else if (line.StartsWith("> ", StringComparison.Ordinal))
            {
                script.RunCommand(line);
            }
        }

        return script._text.ToString().TrimEnd('\n') + "\n";
    }

    private void RunCommand(string line)
    {
        _text.Append(line).Append('\n');
        int outputStart = _text.Length;
        string[] words = line[2..].Split(' ');

        // The output of a hidden command is discarded, because another history already shows it.
        bool isHidden = words[0] == "hidden";
        Execute(isHidden ? words[1..] : words);
        RecordChanges();
        if (isHidden)
        {
            _text.Length = outputStart;
        }

        _text.Append('\n');
    }

    private void Execute(string[] words)
    {
        int[] numbers =
        [
            .. words
                .Skip(1)
                .Where(static w => char.IsAsciiDigit(w[0]))
                .Select(static w => int.Parse(w, CultureInfo.InvariantCulture)),
        ];
        switch (words[0])
        {
            case "osds": // osds 4 serve 0 1 2 [log 5]
                Begin(numbers, words.Contains("log"));
                break;
            case "write": // write NAME TEXT
                _cluster.Submit(words[1], new WriteFullOp(Encoding.UTF8.GetBytes(words[2])));
                break;
            case "read": // read NAME
                _cluster.Submit(words[1], new ReadOp(0, 0));
                break;
            case "down": // down 0 serve 1 2
                _cluster.Down(numbers[0], numbers[1..]);
                break;
            case "up": // up 0 serve 0 1 2
                _cluster.Up(numbers[0], numbers[1..]);
                break;
            case "serve": // serve 3 1 2: CRUSH maps the PG to these OSDs from now on
                _cluster.AdvanceMap(numbers);
                break;
            case "split": // split 2: sets the pool's pg_num
                _cluster.AdvanceMap(null, m =>
                    m with
                    {
                        Pools = m.Pools.SetItem(1, m.Pools[1] with { PgNum = (uint)numbers[0] }),
                    }
                );
                break;
            case "lose": // lose RepOp: messages of this type are dropped from now on
                _lostMessageType = words[1];
                break;
            case "wait": // wait 700 ms
                _cluster.RunFor(numbers[0]);
                return;
            case "show":
                ShowContents();
                return;
            default:
                throw new InvalidOperationException($"unknown history command '{words[0]}'");
        }

        _cluster.Run();
    }

    private void Begin(int[] numbers, bool hasLogLimit)
    {
        int entries = hasLogLimit ? numbers[^1] : 500;
        var options = new PgOptions
        {
            MinLogEntries = entries,
            MaxLogEntries = entries,
            LogTrimBatch = 1,
        };
        _cluster = new TestCluster(numbers[0], 2, options, hasLogLimit ? numbers[1..^1] : numbers[1..]);
        _cluster.MessageFilter = (from, to, message) =>
        {
            RecordChanges();
            bool isLost = message.GetType().Name == _lostMessageType;
            Write($"{from} > {to}", PgMessageFormatter.Format(message) + (isLost ? "   (lost)" : ""));
            return !isLost;
        };
    }

    /// <summary>Records everything that has changed since the last call, except messages.</summary>
    private void RecordChanges()
    {
        if (_cluster.Map.Epoch > _shownEpoch)
        {
            _shownEpoch = _cluster.Map.Epoch;
            PgMapping mapping = _cluster.GetMapping(_cluster.Map, _cluster.Pg);
            Write(
                "map",
                $"{_shownEpoch}: up [{string.Join(' ', mapping.Up)}] acting [{string.Join(' ', mapping.Acting)}]"
            );
        }

        foreach (TestOsd osd in _cluster.Osds)
        {
            foreach ((PgId id, PlacementGroup pg) in osd.Pgs)
            {
                string state = pg.Core.State.GetType().Name;
                if (_states.GetValueOrDefault((osd.Id, id)) != state)
                {
                    _states[(osd.Id, id)] = state;
                    Write(osd.Id.ToString(), $"pg {id} is in {state}");
                }
            }
        }

        for (; _shownEvents < _cluster.Transcript.Count; _shownEvents++)
        {
            _text.Append("           ").Append(_cluster.Transcript[_shownEvents]).Append('\n');
        }

        for (; _shownReplies < _cluster.Replies.Count; _shownReplies++)
        {
            OsdOpReply reply = _cluster.Replies[_shownReplies].Reply;
            string data = reply.Results.Count > 0 ? Encoding.UTF8.GetString(reply.Results[0].Data.Span) : "";
            string detail = data.Length > 0 ? $": {data}" : $" at {reply.Version}";
            Write("client", $"receives {reply.Status}{detail}");
        }
    }

    private void ShowContents()
    {
        foreach (TestOsd osd in _cluster.Osds.Where(static o => o.IsAlive))
        {
            foreach (PgId pg in osd.Pgs.Keys)
            {
                string content = _cluster.GetContent(osd.Id.Value, pg);
                string objects = content.Length > 0 ? content : "nothing";
                Write(osd.Id.ToString(), $"pg {pg} holds {objects}");
            }
        }
    }

    private void Write(string who, string what) =>
        _text.Append(CultureInfo.InvariantCulture, $"{who, -13}  {what}").Append('\n');
}
