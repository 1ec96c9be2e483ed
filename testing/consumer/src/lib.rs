//! Imports every public name of every release. This compiles only while none of them is gone.
#![allow(unused_imports)]

#[path = "../../releases/0.1.0/names.rs"]
mod release_0_1_0;
#[path = "../../releases/0.1.0-preview/names.rs"]
mod release_0_1_0_preview;
#[path = "../../releases/0.2.0/names.rs"]
mod release_0_2_0;
#[path = "../../releases/0.3.0/names.rs"]
mod release_0_3_0;
#[path = "../../releases/0.4.0/names.rs"]
mod release_0_4_0;
#[path = "../../releases/0.5.0/names.rs"]
mod release_0_5_0;
#[path = "../../releases/0.6.0/names.rs"]
mod release_0_6_0;
#[path = "../../releases/0.7.0/names.rs"]
mod release_0_7_0;
#[path = "../../releases/0.7.1/names.rs"]
mod release_0_7_1;
#[path = "../../releases/0.8.0/names.rs"]
mod release_0_8_0;
#[path = "../../releases/0.9.0/names.rs"]
mod release_0_9_0;
#[path = "../../releases/0.9.1/names.rs"]
mod release_0_9_1;

#[path = "../../releases/0.10.0/names.rs"]
mod release_0_10_0;

#[path = "../../releases/0.11.0/names.rs"]
mod release_0_11_0;
