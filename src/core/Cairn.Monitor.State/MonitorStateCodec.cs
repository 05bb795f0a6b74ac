using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Codecs;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Conversion;
using Cairn.Monitor.State.Crashes;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Services;
using Cairn.Monitor.State.Sessions;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;

namespace Cairn.Monitor.State;

/// <summary>Serializes and deserializes the entire monitor state, as stored in a Raft snapshot.</summary>
public static class MonitorStateCodec
{
    /// <summary>Serializes the entire state as a Raft snapshot.</summary>
    public static byte[] Encode(MonitorState state)
    {
        MonitorSnapshot snapshot = new()
        {
            StampUnixMs = state.StampUnixMs,
            ClockMs = state.ClockMs,
            FeatureLevel = state.ActiveFeatureLevel,
            OldestFull = UnsafeByteOperations.UnsafeWrap(state.History.OldestFull),
            Sessions = state.Sessions.ToWire(),
        };

        WriteDigestsAndDeltas(state, snapshot);
        WriteOsdRecords(state, snapshot);
        WriteLegacyResults(state, snapshot);
        WriteConfig(state, snapshot);
        WriteMutes(state, snapshot);
        snapshot.DiskAllowances.AddRange(state.DiskAllowances.ToWire());
        snapshot.Log.AddRange(state.Log.GetRecords());
        snapshot.Certificates.AddRange(state.Certificates.All);
        snapshot.Secrets.AddRange(state.Secrets.All);
        snapshot.LogNewest = state.Log.Newest;
        snapshot.Crashes.AddRange(state.Crashes.Reports);
        snapshot.Services.AddRange(state.Services.All);
        snapshot.Operations.AddRange(state.Operations.Records.Values);
        snapshot.LastSkippedOperation = state.Operations.LastSkippedId;
        snapshot.SafetyRevision = state.SafetyRevision;
        state.Volumes.WriteTo(snapshot);
        return snapshot.ToByteArray();
    }

    private static void WriteLegacyResults(MonitorState state, MonitorSnapshot snapshot)
    {
        foreach ((Guid id, CommandResult result) in state.LegacyResults.GetEntries())
        {
            snapshot.Commands.Add(new RememberedCommand { Id = WireGuid.Write(id), Result = result });
        }
    }

    private static void WriteOsdRecords(MonitorState state, MonitorSnapshot snapshot)
    {
        foreach ((OsdId osd, State.OsdRecord record) in state.Osds)
        {
            snapshot.Osds.Add(EncodeOsdRecord(osd, record));
        }
    }

    private static void WriteDigestsAndDeltas(MonitorState state, MonitorSnapshot snapshot)
    {
        foreach ((uint number, ImmutableArray<ulong> digests) in state.Digests.Blocks)
        {
            snapshot.Digests.Add(new DigestBlock { Number = number, Digests = { digests } });
        }

        snapshot.Deltas.AddRange(state.History.AllDeltas.Select(UnsafeByteOperations.UnsafeWrap));
    }

    /// <summary>Rebuilds the entire state from a Raft snapshot.</summary>
    /// <exception cref="InvalidProtocolBufferException">The bytes are not a valid snapshot.</exception>
    /// <exception cref="MapFormatException">The snapshot contains an invalid map.</exception>
    /// <exception cref="UnsupportedFeatureLevelException">
    /// The snapshot is from a newer release, or is older than 0.1.
    /// </exception>
    public static MonitorState Decode(ReadOnlySpan<byte> bytes)
    {
        MonitorSnapshot snapshot = MonitorSnapshot.Parser.ParseFrom(bytes);
        if (snapshot.FeatureLevel > FeatureLevel.Latest)
        {
            // The level is checked first, because the maps of a newer release may be undecodable.
            UnsupportedFeatureLevelException.ThrowIfUnknown(snapshot.FeatureLevel);
        }

        MonitorState state = MonitorState.Empty with
        {
            StampUnixMs = snapshot.StampUnixMs,
            ClockMs = snapshot.ClockMs,
            ActiveFeatureLevel = snapshot.FeatureLevel,
        };

        bool hasMaps = !snapshot.OldestFull.IsEmpty;
        if (hasMaps)
        {
            state = RestoreMaps(state, snapshot);
        }

        return RestoreTables(state, snapshot);
    }

    /// <summary>Restores everything other than the maps, the clocks and the feature level.</summary>
    private static MonitorState RestoreTables(MonitorState state, MonitorSnapshot snapshot)
    {
        var digestBlocks = snapshot.Digests.Select(b => KeyValuePair.Create(b.Number, b.Digests.ToImmutableArray()));
        var osds = snapshot.Osds.Select(o => KeyValuePair.Create(new OsdId(o.Osd), DecodeOsdRecord(o)));
        var options = snapshot.Config.Select(c => KeyValuePair.Create(new ConfigKey(c.Section, c.Name), c.Value));
        var mutes = snapshot.Mutes.Select(m => KeyValuePair.Create(m.Code, new HealthMute(m.UntilUnixMs, m.Sticky)));

        return state with
        {
            Digests = MapDigestHistory.Restore(digestBlocks),
            Osds = state.Osds.SetItems(osds),
            Sessions = CommandSessionTable.FromWire(snapshot.Sessions),
            LegacyResults = DecodeLegacyResults(snapshot.Commands),
            Config = state.Config.SetItems(options),
            Mutes = state.Mutes.SetItems(mutes),
            DiskAllowances = Hosts.DiskAllowanceTable.FromWire(snapshot.DiskAllowances),
            Certificates = Keys.CertificateRegistry.Restore(snapshot.Certificates),
            Secrets = Secrets.SecretStore.Create(snapshot.Secrets),
            Log = ClusterLog.Restore(snapshot.Log, snapshot.LogNewest),
            Volumes = Volumes.VolumeCatalog.FromWire(snapshot),
            Operations = new OperationTable(snapshot.Operations.ToImmutableSortedDictionary(r => r.Id, r => r))
            {
                LastSkippedId = snapshot.LastSkippedOperation,
            },
            SafetyRevision = snapshot.SafetyRevision,
            Crashes = CrashReportStore.Create(snapshot.Crashes),
            Services = ServiceRegistry.Restore(snapshot.Services),
        };
    }

    private static void WriteMutes(MonitorState state, MonitorSnapshot snapshot)
    {
        foreach ((string code, HealthMute mute) in state.Mutes)
        {
            Mute encoded = new()
            {
                Code = code,
                UntilUnixMs = mute.UntilUnixMs,
                Sticky = mute.Sticky,
            };
            snapshot.Mutes.Add(encoded);
        }
    }

    private static void WriteConfig(MonitorState state, MonitorSnapshot snapshot)
    {
        foreach ((ConfigKey key, string value) in state.Config)
        {
            ConfigEntry option = new()
            {
                Section = key.Section,
                Name = key.Name,
                Value = value,
            };
            snapshot.Config.Add(option);
        }
    }

    /// <summary>Restores the map history and the latest map, and checks that the feature level is supported.</summary>
    private static MonitorState RestoreMaps(MonitorState state, MonitorSnapshot snapshot)
    {
        IEnumerable<ReadOnlyMemory<byte>> deltas = snapshot.Deltas.Select(static delta => delta.Memory);
        (MapHistory history, OsdMap newest) = MapHistory.Restore(snapshot.OldestFull.Memory, deltas);
        state = state with { History = history, Map = newest };

        // Release 0.1 wrote these two kinds of snapshots below its own feature level.
        bool isExemptFromCheck =
            RecoveredSnapshot.Matches(state) || ProvisionalLevel.Matches(state.ActiveFeatureLevel, state.ClockMs);
        if (!isExemptFromCheck)
        {
            UnsupportedFeatureLevelException.ThrowIfUnknown(state.ActiveFeatureLevel);
        }

        return state;
    }

    private static LegacyResultCache DecodeLegacyResults(IEnumerable<RememberedCommand> commands)
    {
        LegacyResultCache cache = LegacyResultCache.Empty;
        foreach (RememberedCommand command in commands)
        {
            cache = cache.Add(WireGuid.Read(command.Id), command.Result);
        }

        return cache;
    }

    private static Wire.OsdRecord EncodeOsdRecord(OsdId osd, State.OsdRecord record) =>
        new()
        {
            Osd = osd.Value,
            DownSinceUnixMs = record.DownSinceUnixMs,
            DownByCommand = record.DownByCommand,
            SlowDiskRestoredUnixMs = record.SlowDiskRestoredUnixMs,
            FlapDownsUnixMs = { record.FlapDownsUnixMs },
            BootDelayedUntilUnixMs = record.BootDelayedUntilUnixMs,
            WeightBeforeOut = record.WeightBeforeOut,
            Incarnation = record.Incarnation,
            FeatureLevel = record.FeatureLevel,
            NoOut = record.NoOut,
            InMaintenance = record.InMaintenance,
            Disk = record.Disk,
            CreatedBy = record.CreatedBy,
            Host = record.Host,
            ClaimedHost = record.ClaimedHost,
        };

    private static State.OsdRecord DecodeOsdRecord(Wire.OsdRecord record) =>
        new()
        {
            DownSinceUnixMs = record.DownSinceUnixMs,
            DownByCommand = record.DownByCommand,
            SlowDiskRestoredUnixMs = record.SlowDiskRestoredUnixMs,
            FlapDownsUnixMs = [.. record.FlapDownsUnixMs],
            BootDelayedUntilUnixMs = record.BootDelayedUntilUnixMs,
            WeightBeforeOut = record.WeightBeforeOut,
            Incarnation = record.Incarnation,
            FeatureLevel = record.FeatureLevel,
            NoOut = record.NoOut,
            InMaintenance = record.InMaintenance,
            Disk = record.Disk,
            CreatedBy = record.CreatedBy,
            Host = record.Host,
            ClaimedHost = record.ClaimedHost,
        };
}
