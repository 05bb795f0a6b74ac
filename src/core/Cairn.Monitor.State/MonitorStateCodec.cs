using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Codecs;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Conversion;
using Cairn.Monitor.State.Crashes;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;

namespace Cairn.Monitor.State;

/// <summary>Serializes and deserializes the entire monitor state, as stored in a Raft snapshot.</summary>
public static class MonitorStateCodec
{
    public static byte[] Encode(MonitorState state)
    {
        MonitorSnapshot snapshot = new()
        {
            StampUnixMs = state.StampUnixMs,
            ClockMs = state.ClockMs,
            FeatureLevel = state.ActiveFeatureLevel,
            OldestFull = UnsafeByteOperations.UnsafeWrap(state.History.OldestFull),
        };
        snapshot.Digests.AddRange(
            state.Digests.Blocks.Select(b => new DigestBlock { Number = b.Key, Digests = { b.Value } })
        );
        snapshot.Deltas.AddRange(state.History.AllDeltas.Select(UnsafeByteOperations.UnsafeWrap));
        foreach ((OsdId osd, State.OsdRecord record) in state.Osds)
        {
            snapshot.Osds.Add(
                new Wire.OsdRecord
                {
                    Osd = osd.Value,
                    DownSinceUnixMs = record.DownSinceUnixMs,
                    DownByCommand = record.DownByCommand,
                    FlapDownsUnixMs = { record.FlapDownsUnixMs },
                    BootDelayedUntilUnixMs = record.BootDelayedUntilUnixMs,
                    WeightBeforeOut = record.WeightBeforeOut,
                    Incarnation = record.Incarnation,
                    FeatureLevel = record.FeatureLevel,
                    NoOut = record.NoOut,
                    InMaintenance = record.InMaintenance,
                    Disk = record.Disk,
                    CreatedBy = record.CreatedBy,
                }
            );
        }

        snapshot.Commands.AddRange(
            state
                .Commands.GetEntries()
                .Select(c => new RememberedCommand { Id = WireGuid.Write(c.Key), Result = c.Value })
        );
        snapshot.Config.AddRange(
            state.Config.Select(c => new ConfigEntry
            {
                Section = c.Key.Section,
                Name = c.Key.Name,
                Value = c.Value,
            })
        );
        snapshot.Mutes.AddRange(
            state.Mutes.Select(m => new Mute
            {
                Code = m.Key,
                UntilUnixMs = m.Value.UntilUnixMs,
                Sticky = m.Value.Sticky,
            })
        );
        snapshot.Log.AddRange(state.Log.GetRecords());
        snapshot.Certificates.AddRange(state.Certificates.All);
        snapshot.Secrets.AddRange(state.Secrets.All);
        snapshot.LogNewest = state.Log.Newest;
        snapshot.Crashes.AddRange(state.Crashes.Reports);
        snapshot.Operations.AddRange(state.Operations.Records.Values);
        snapshot.SafetyRevision = state.SafetyRevision;
        state.Volumes.WriteTo(snapshot);
        return snapshot.ToByteArray();
    }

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
            // This is checked first, because the maps of a newer release may be undecodable.
            UnsupportedFeatureLevelException.ThrowIfUnknown(snapshot.FeatureLevel);
        }

        MonitorState state = MonitorState.Empty with
        {
            StampUnixMs = snapshot.StampUnixMs,
            ClockMs = snapshot.ClockMs,
            ActiveFeatureLevel = snapshot.FeatureLevel,
        };
        if (!snapshot.OldestFull.IsEmpty)
        {
            (MapHistory history, OsdMap newest) = MapHistory.Restore(
                snapshot.OldestFull.Memory,
                snapshot.Deltas.Select(d => d.Memory)
            );
            state = state with { History = history, Map = newest };
            if (!RecoveredSnapshot.Matches(state) && !ProvisionalLevel.Matches(state.ActiveFeatureLevel, state.ClockMs))
            {
                UnsupportedFeatureLevelException.ThrowIfUnknown(state.ActiveFeatureLevel);
            }
        }

        return state with
        {
            Digests = MapDigestHistory.Restore(
                snapshot.Digests.Select(b => KeyValuePair.Create(b.Number, b.Digests.ToImmutableArray()))
            ),
            Osds = state.Osds.SetItems(
                snapshot.Osds.Select(o =>
                    KeyValuePair.Create(
                        new OsdId(o.Osd),
                        new State.OsdRecord
                        {
                            DownSinceUnixMs = o.DownSinceUnixMs,
                            DownByCommand = o.DownByCommand,
                            FlapDownsUnixMs = [.. o.FlapDownsUnixMs],
                            BootDelayedUntilUnixMs = o.BootDelayedUntilUnixMs,
                            WeightBeforeOut = o.WeightBeforeOut,
                            Incarnation = o.Incarnation,
                            FeatureLevel = o.FeatureLevel,
                            NoOut = o.NoOut,
                            InMaintenance = o.InMaintenance,
                            Disk = o.Disk,
                            CreatedBy = o.CreatedBy,
                        }
                    )
                )
            ),
            Commands = snapshot.Commands.Aggregate(CommandResultCache.Empty, (memory, c) =>
                memory.Add(WireGuid.Read(c.Id), c.Result)
            ),
            Config = state.Config.SetItems(
                snapshot.Config.Select(c => KeyValuePair.Create(new ConfigKey(c.Section, c.Name), c.Value))
            ),
            Mutes = state.Mutes.SetItems(
                snapshot.Mutes.Select(m => KeyValuePair.Create(m.Code, new HealthMute(m.UntilUnixMs, m.Sticky)))
            ),
            Certificates = Keys.CertificateRegistry.Restore(snapshot.Certificates),
            Secrets = Secrets.SecretStore.Create(snapshot.Secrets),
            Log = ClusterLog.Restore(snapshot.Log, snapshot.LogNewest),
            Volumes = Volumes.VolumeCatalog.FromWire(snapshot),
            Operations = new(snapshot.Operations.ToImmutableSortedDictionary(static r => r.Id, static r => r)),
            SafetyRevision = snapshot.SafetyRevision,
            Crashes = CrashReportStore.Create(snapshot.Crashes),
        };
    }
}
