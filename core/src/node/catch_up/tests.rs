use super::*;

#[test]
fn spools_take_at_most_half_of_the_room_and_absent_replicas_yield_first() {
    let timers = Timers::default();
    let room = SpoolRoom {
        is_enabled: true,
        headroom: 100,
        spare: 60,
        spooled: 0,
        memory: 10,
        is_freeing_space: false,
    };
    // Whether spools are kept, whether they grow, and whether absent replicas get any.
    let table = [
        (room, (true, true, true)),
        (SpoolRoom { is_enabled: false, ..room }, (false, false, true)),
        (SpoolRoom { spare: 0, ..room }, (false, false, true)),
        (SpoolRoom { spare: 9, ..room }, (true, false, true)),
        (SpoolRoom { spooled: 50, ..room }, (true, true, true)),
        (SpoolRoom { spooled: 51, ..room }, (true, true, false)),
        (SpoolRoom { spooled: 81, ..room }, (true, false, false)),
        (SpoolRoom { is_freeing_space: true, ..room }, (true, true, false)),
    ];
    for (room, expected) in table {
        let found = (room.may_keep(), room.may_grow(), !room.absence_max(&timers).is_zero());
        assert_eq!(found, expected, "{room:?}");
    }
}

#[test]
fn the_catch_ups_of_a_peer_share_one_window() {
    let window = Window { is_linked: true, flight_bytes: 0, bytes_max: 1600 };
    // The number of spooled catch-ups; then how many of them read, and the window of each.
    let table = [
        (window, 4, (4, 400)),
        (window, 40, (16, 100)),
        (Window { flight_bytes: 2 * WINDOW_BYTES_MAX + 1, ..window }, 4, (0, 400)),
    ];
    for (window, count, (readers, bytes)) in table {
        let catch_ups = (1..=count).map(|id| (GroupId(id), true)).collect();
        let paces = window.share(Instant(0), catch_ups, &Config::default());
        assert_eq!(paces.iter().filter(|(_, pace)| pace.may_read).count(), readers, "{window:?}");
        assert!(paces.iter().all(|(_, pace)| pace.window_bytes_max == bytes), "{paces:?}");
    }
}

#[test]
fn catch_ups_from_memory_take_no_turns_and_all_share_the_window() {
    let window = Window { is_linked: true, flight_bytes: 0, bytes_max: 1600 };
    let catch_ups = (1..=40).map(|id| (GroupId(id), false)).collect();
    let paces = window.share(Instant(0), catch_ups, &Config::default());
    assert!(paces.iter().all(|(_, pace)| pace.window_bytes_max == 40), "{paces:?}");
}

#[test]
fn spools_take_turns() {
    let (config, mut read) = (Config::default(), [false; 40]);
    let window = Window { is_linked: true, flight_bytes: 0, bytes_max: usize::MAX };
    for tick in 0..3 {
        let catch_ups = (0..40).map(|id| (GroupId(id), true)).collect();
        for (id, pace) in
            window.share(Instant(0) + config.timers.heartbeat * tick, catch_ups, &config)
        {
            read[id.0 as usize] |= pace.may_read;
        }
    }
    assert_eq!(read, [true; 40]);
}
